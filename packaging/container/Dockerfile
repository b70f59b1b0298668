# An image on a Debian base, from the tarball of scripts/package.sh:
#   docker build -f packaging/container/Dockerfile -t shardkv:0.6.0 .build/package
# That script also builds a smaller one with the same settings, without Docker.
FROM debian:trixie-slim
# shardkv redis import loads dumps with it.
RUN apt-get update && apt-get install -y --no-install-recommends redis-server && rm -rf /var/lib/apt/lists/*
ARG VERSION=0.6.0
ADD shardkv_${VERSION}_*.tar.gz /opt/
RUN mv /opt/shardkv-${VERSION} /opt/shardkv && install -d -o 65532 -g 65532 /data
ENV PATH=/opt/shardkv/bin:/usr/bin:/bin
ENV XDG_STATE_HOME=/data/state
ENV SHARDKV_SERVER_DATA_DIR=/data/records
USER 65532:65532
VOLUME /data
EXPOSE 9000
ENTRYPOINT ["/opt/shardkv/bin/shardkv"]
CMD ["server"]
