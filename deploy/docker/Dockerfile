# This image is a drop-in replacement for the Apache Kafka image. It uses the same ports, volumes, environment variables
# (KAFKA_*, CLUSTER_ID), paths and start command. Run these commands in the repository root:
#
#   docker build -f deploy/docker/Dockerfile -t moldau .
#   docker run -p 9092:9092 moldau
#
# Port 9080 serves health checks and metrics. The following services expose records, so they are disabled by default:
#
#   -e KAFKA_MOLDAU_CONSOLE_ENABLE=true       the console, /registry/ and /rest/, on 9080
#   -e KAFKA_MOLDAU_REGISTRY_LISTENER=:8081   the schema registry on its usual port
#   -e KAFKA_MOLDAU_REST_LISTENER=:8082       the REST proxy on its usual port
#
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o /moldau ./cmd/moldau

# The binary is static and has no dependencies. BusyBox provides a shell for debugging and for Testcontainers, which
# starts its containers through sh.
FROM busybox:1.37
COPY --from=build /moldau /opt/kafka/bin/moldau
COPY deploy/docker/run deploy/docker/server.properties /etc/kafka/docker/
RUN addgroup -g 1000 appuser && adduser -D -u 1000 -G appuser appuser && \
    mkdir -p /var/lib/kafka/data /mnt/shared/config /etc/kafka/secrets && \
    chown -R appuser:appuser /var/lib/kafka /mnt/shared/config /etc/kafka/secrets && \
    chmod 755 /etc/kafka/docker/run
ENV PATH=/opt/kafka/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    KAFKA_MOLDAU_HTTP_LISTENER=:9080
USER appuser
WORKDIR /var/lib/kafka/data
EXPOSE 9092 9080
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m --start-interval=250ms \
    CMD wget -q -O /dev/null http://127.0.0.1:9080/readyz
STOPSIGNAL SIGTERM
CMD ["/etc/kafka/docker/run"]
