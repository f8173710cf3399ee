# Millrace, as an image that can stand in for RabbitMQ's: see docs/reference/container.md. Build it from the root of the repository:
#
#   docker build -f tools/packaging/container/Dockerfile -t millrace .
#   docker run -p 5672:5672 -v millrace:/var/lib/millrace -e MILLRACE_DEFAULT_USER=me -e MILLRACE_DEFAULT_PASS=secret millrace
FROM golang:1.27-bookworm AS build
# Health checks and start commands in compose files need a shell.
RUN apt-get update && apt-get install -y bash-static busybox-static
WORKDIR /src
COPY . .
ARG VERSION=
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 go build -trimpath -pgo cmd/millrace/broker.pgo -gcflags=all=-dwarf=false -ldflags "-s -w ${VERSION:+-X main.version=$VERSION}" -o /out/usr/bin/millrace ./cmd/millrace && \
    install -Dm 644 -t /out/usr/share/doc/millrace LICENSE && \
    bash tools/packaging/licenses >/out/usr/share/doc/millrace/LICENSES
WORKDIR /out
# A restore by root gives a new volume to the user named millrace.
# sh is Bash, because BusyBox's shell would prefer its own nc to the script.
RUN mkdir -p /empty bin etc opt/rabbitmq/sbin usr/local/bin var/lib var/log && \
    mkdir -m 1777 tmp etc/rabbitmq etc/rabbitmq/conf.d var/log/rabbitmq var/lib/rabbitmq var/lib/rabbitmq/mnesia && \
    cp --parents /etc/ssl/certs/ca-certificates.crt /usr/share/doc/bash-static/copyright /usr/share/doc/busybox-static/copyright . && \
    cp /bin/bash-static bin/bash && cp /bin/busybox bin && ln -s /bin/busybox usr/bin/env && \
    for name in $(busybox --list | grep -vxE 'busybox|nc|sh'); do ln -s busybox "bin/$name"; done && \
    ln -s bash bin/sh && ln -s /usr/local/bin/nc bin/nc && \
    for name in rabbitmqctl rabbitmqadmin rabbitmq-diagnostics rabbitmq-plugins rabbitmq-queues rabbitmq-upgrade; do ln -s millrace "usr/bin/$name"; done && \
    install /src/tools/packaging/container/scripts/* usr/local/bin && \
    for name in usr/bin/rabbitmq* usr/local/bin/rabbitmq-server; do ln -s "/$name" opt/rabbitmq/sbin; done && \
    printf '%s\n' root:x:0:0::/: millrace:x:10001:10001::/: rabbitmq:x:10001:10001::/: >etc/passwd && \
    printf '%s\n' root:x:0: millrace:x:10001: rabbitmq:x:10001: >etc/group

FROM scratch
COPY --from=build /out /
# A new volume takes over the folder's owner.
COPY --from=build --chown=10001:10001 /empty /var/lib/millrace
COPY --from=build --chown=10001:10001 /empty /var/lib/millrace-backup
USER 10001:10001
# MILLRACE_IMAGE makes the broker listen on all interfaces, and use the files and volumes of RabbitMQ's image.
ENV PATH=/usr/local/bin:/usr/bin:/bin \
    MILLRACE_DATA=/var/lib/millrace \
    MILLRACE_IMAGE=true
VOLUME /var/lib/millrace
EXPOSE 1883 5672 15672 15692
HEALTHCHECK --interval=15s --timeout=5s --start-period=5m CMD ["/usr/bin/millrace", "health"]
ENTRYPOINT ["/usr/local/bin/docker-entrypoint.sh"]
CMD ["serve"]
