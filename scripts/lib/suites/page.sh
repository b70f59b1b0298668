# Drives the dashboard in headless Chromium: it moves shards and kills nodes of a real cluster, and checks what
# the dashboard says. It also shows made-up clusters of 3 and 50 nodes.
#
#   scripts/test.sh page          leaves its screenshots, light and dark, in .build/page
#   scripts/test.sh page --save   also writes docs/results/tests.md#dashboard and the README's picture

[[ $* == "" || $* == --save ]] || refuse_arguments "$@"
install_missing chromium:chromium python3:python3 pngquant:pngquant ip:iproute2
[ -d /usr/share/fonts/opentype/inter ] || install_packages fonts-inter
provide_etcd
provide_server
PYTHONPATH=Tests/Support exec python3 Tests/Process/Page/drive.py "$@"
