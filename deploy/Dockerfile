# syntax=docker/dockerfile:1
# One image for every role. Build it from the root of the repository:
#
#   docker build -f deploy/Dockerfile -t tidewater .

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --locked --profile dist -p tidewater \
    && install -D target/dist/tidewater /out/tidewater

FROM debian:bookworm-slim
# The role transcode needs --build-arg PACKAGES=ffmpeg.
ARG PACKAGES=
# For webhooks and token issuers over https. SSL_CERT_FILE names another bundle.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates $PACKAGES \
    && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 10001 --home-dir /var/lib/tidewater --create-home tidewater
COPY --from=build /out/tidewater /usr/local/bin/tidewater
COPY deploy/tidewater-backup /usr/local/bin/tidewater-backup
USER tidewater
WORKDIR /var/lib/tidewater
VOLUME /var/lib/tidewater
# RTMP, viewers, the cluster's QUIC, the private admin listener; SRT and WebRTC, if they are enabled.
EXPOSE 1935/tcp 8080/tcp 7400/udp 8081/tcp 9000/udp 8189/udp 8189/tcp
# tidewater finishes what is in flight on SIGTERM, for at most node.shutdown_grace.
STOPSIGNAL SIGTERM
ENTRYPOINT ["tidewater"]
CMD ["--help"]
