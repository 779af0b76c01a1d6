# One node with both roles:
#
#   docker build --tag pyralog --build-arg PYRALOG_COMMIT="$(git rev-parse --short=8 HEAD)" .
#   docker run --name pyralog --volume pyralog:/var/lib/pyralog \
#       --publish 127.0.0.1:9092:9092 --publish 127.0.0.1:8080:8080 --publish 127.0.0.1:5433:5433 \
#       --env PYRALOG_PYRAMID_ADVERTISED_ADDR=127.0.0.1:9092 pyralog
#
# The advertised address is the address at which Kafka clients reach the published port.
# Clients need TLS and a login. The node prints the command for the first one, which runs in the container:
#
#   docker exec pyralog pyralog login https://localhost:8080
#   docker exec pyralog pyralog user create shop
#
# With --env PYRALOG_PYRAMID_INSECURE=true, anybody who reaches a port can read and change all data.
# Arguments after the name of the image replace CMD. See docs/security.md, and docs/operations.md for clusters.

# Keep this version equal to the one in rust-toolchain.toml.
FROM rust:1.100.1-bookworm AS build
WORKDIR /source
COPY . .
# The commit for `pyralog --version`. The build cannot ask git, because .git is not copied.
ARG PYRALOG_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo build --release --locked && cp target/release/pyralog /usr/local/bin/

FROM debian:bookworm-slim
RUN groupadd --gid 10001 pyralog \
    && useradd --uid 10001 --gid pyralog --no-log-init --home-dir /var/lib/pyralog pyralog \
    && install --directory --owner pyralog --group pyralog /var/lib/pyralog
COPY --from=build /usr/local/bin/pyralog /usr/local/bin/
COPY LICENSE /usr/share/doc/pyralog/
# The client of the bucket needs the root certificates.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/

# A node keeps its cookie below the home directory, so the cookie is in the volume too.
# It refuses a cookie that its group can read, and Kubernetes's fsGroup gives the group that right.
# With fsGroup, keep the cookie outside the volume, as bin/package/kubernetes.yaml does.
ENV HOME=/var/lib/pyralog
USER 10001:10001
WORKDIR /var/lib/pyralog
VOLUME /var/lib/pyralog
# Kafka, HTTP and PostgreSQL.
EXPOSE 9092 8080 5433

ENTRYPOINT ["pyralog"]
# A published port cannot reach the container's loopback address.
CMD ["--data-dir", "/var/lib/pyralog/node", \
     "--listen-addr", "0.0.0.0:9092", "--http-addr", "0.0.0.0:8080", "--sql-addr", "0.0.0.0:5433"]
