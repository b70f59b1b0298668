# Drives the dashboard in headless Chromium: it moves shards and kills nodes of a real cluster, and checks what
# the dashboard says. It causes a dozen incidents, which the dashboard, status and the alerts (under promtool) must
# name. It also shows made-up clusters of 3 and 50 nodes.
#
#   scripts/test.sh page          leaves its screenshots, light, dark and narrow, in .build/page
#   scripts/test.sh page --save   also replaces the screenshots in docs/images

[[ $* == "" || $* == --save ]] || refuse_arguments "$@"
install_missing chromium:chromium python3:python3 pngquant:pngquant ip:iproute2 cc:gcc
[ -d /usr/share/fonts/opentype/inter ] || install_packages fonts-inter
provide_etcd
provide_prometheus
provide_server
PYTHONPATH=Tests/Support:Tests/Process/Redis exec python3 Tests/Process/Page/drive.py "$@"
