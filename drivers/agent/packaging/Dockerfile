# Container image for the bruit agent. Build it from the repository root, with the tag that kubernetes/bruit.yaml uses:
#
#   docker build -f drivers/agent/packaging/Dockerfile -t bruit:0.3.0 .
#   export BRUIT_KEYRING_TEXT=$(docker run --rm bruit:0.3.0 keygen)   # once; all members need the same key
#   docker run --rm -e BRUIT_CLUSTER=shop -e BRUIT_KEYRING_TEXT -p 7946:7946/udp -v bruit:/var/lib/bruit bruit:0.3.0
#
# Every option of `bruit agent` can be set with an environment variable, such as BRUIT_JOIN or BRUIT_ADVERTISE.

FROM rust:1.100-slim-trixie AS build
# The cryptography of TLS is written in C.
RUN apt-get update && apt-get install --yes --no-install-recommends musl-tools
WORKDIR /src
COPY . .
# The binary is static, so that other images can copy it.
RUN target=$(uname -m)-unknown-linux-musl \
 && rustup target add "$target" \
 && cargo build --release --locked -p bruit-agent --bin bruit --target "$target" \
 && cp "target/$target/release/bruit" /bruit

# To use an existing binary instead of compiling, pass its directory: --build-context binary=DIR
FROM scratch AS binary
COPY --from=build /bruit /bruit

FROM debian:trixie-slim
RUN useradd --system --uid 7946 --home-dir /var/lib/bruit bruit \
 && install -d -o bruit -g bruit -m 0700 /run/bruit /var/lib/bruit
COPY --from=binary /bruit /usr/local/bin/bruit
USER 7946
ENV BRUIT_CONTROL=/run/bruit/agent.sock BRUIT_STATE=/var/lib/bruit
VOLUME /var/lib/bruit
EXPOSE 7946/udp 7946/tcp
HEALTHCHECK --interval=10s --timeout=5s --start-period=15s --retries=3 \
    CMD bruit health || exit 1
STOPSIGNAL SIGTERM
ENTRYPOINT ["bruit"]
CMD ["agent"]
