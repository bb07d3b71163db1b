# Container image for the bruit agent. Build it from the repository root:
#
#   docker build -f drivers/agent/packaging/Dockerfile -t bruit .
#   docker run --rm -e BRUIT_CLUSTER=shop -p 7946:7946/udp -v bruit:/var/lib/bruit bruit
#
# Every option of `bruit agent` can be set with an environment variable, such as BRUIT_JOIN or BRUIT_ADVERTISE.

FROM rust:1-slim-trixie AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked -p bruit-agent --bin bruit

FROM debian:trixie-slim
RUN useradd --system --uid 7946 --home-dir /var/lib/bruit bruit \
 && install -d -o bruit -g bruit -m 0700 /run/bruit /var/lib/bruit
COPY --from=build /src/target/release/bruit /usr/local/bin/bruit
USER 7946
ENV BRUIT_CONTROL=/run/bruit/agent.sock BRUIT_STATE=/var/lib/bruit
VOLUME /var/lib/bruit
EXPOSE 7946/udp
HEALTHCHECK --interval=10s --timeout=5s --start-period=15s --retries=3 \
    CMD bruit health || exit 1
STOPSIGNAL SIGTERM
ENTRYPOINT ["bruit"]
CMD ["agent"]
