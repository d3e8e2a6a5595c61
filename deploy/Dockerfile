# An image with the node and the simulator. Build it from the root of the repository:
#
#   docker build -f deploy/Dockerfile --build-arg CHRONON_COMMIT=$(git rev-parse --short=12 HEAD) -t chronon:local .
#
# `--build-context programs=DIR` takes both programs from DIR, such as a release archive's bin/, and compiles nothing.
FROM rust:1.100-bookworm AS build
WORKDIR /chronon
COPY . .
# The build context has no git history. Without this argument, `--version` says "unknown".
ARG CHRONON_COMMIT
RUN cargo build --release --locked -p chronon -p chronon-sim --bins

FROM scratch AS programs
COPY --from=build /chronon/target/release/chronon /chronon/target/release/chronon-sim /

FROM debian:bookworm-slim
# The key `webhook_system_ca` needs the system's authorities.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=programs /chronon /chronon-sim /usr/local/bin/
# The ids are fixed because volumes and swarm.yaml refer to them. A new named volume inherits the directory's owner.
RUN groupadd --system --gid 999 chronon && useradd --system --uid 999 --gid 999 chronon \
    && install -d -m 700 -o chronon -g chronon /var/lib/chronon
USER chronon
ENTRYPOINT ["chronon"]
