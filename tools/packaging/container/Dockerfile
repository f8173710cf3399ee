# An image with only Millrace in it. Build it from the root of the repository:
#
#   docker build -f tools/packaging/container/Dockerfile -t millrace .
#   docker run -p 5672:5672 -v millrace:/var/lib/millrace -e MILLRACE_DEFAULT_USER=me -e MILLRACE_DEFAULT_PASS=secret millrace
FROM golang:1.26-bookworm AS build
WORKDIR /src
COPY . .
ARG VERSION=
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 go build -trimpath -pgo cmd/millrace/broker.pgo -gcflags=all=-dwarf=false -ldflags "-s -w ${VERSION:+-X main.version=$VERSION}" -o /out/millrace ./cmd/millrace && \
    mkdir /out/data && \
    echo 'millrace:x:10001:10001::/:' >/out/passwd

FROM scratch
# For TLS to other servers.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/millrace /usr/bin/millrace
# A restore by root gives a new volume to the user of this name.
COPY --from=build /out/passwd /etc/passwd
# A new volume takes over the folder's owner.
COPY --from=build --chown=10001:10001 /out/data /var/lib/millrace
COPY --from=build --chown=10001:10001 /out/data /var/lib/millrace-backup
USER 10001:10001
# Listen on all interfaces: the default, 127.0.0.1, is unreachable from outside the container.
ENV PATH=/usr/bin \
    MILLRACE_DATA=/var/lib/millrace \
    MILLRACE_LISTEN=0.0.0.0:5672 \
    MILLRACE_HTTP=0.0.0.0:15672 \
    MILLRACE_METRICS=0.0.0.0:15692
VOLUME /var/lib/millrace
EXPOSE 5672 15672 15692
HEALTHCHECK --interval=15s --timeout=5s --start-period=5m CMD ["/usr/bin/millrace", "health"]
ENTRYPOINT ["/usr/bin/millrace"]
CMD ["serve"]
