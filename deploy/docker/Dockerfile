# This image replaces the Apache Kafka image. It has the same ports, volumes, environment variables, paths and start
# command. See docs/guides/containers.md. Run these commands in the repository root:
#
#   docker build -f deploy/docker/Dockerfile -t moldau .
#   docker run -p 127.0.0.1:9092:9092 moldau
#
# 'make dist' builds the same image without a container engine. The files of the image are defined in
# tools/dist/image.go. Its settings are defined in the last stage below, which 'make dist' reads.
FROM docker.io/library/golang:1.27-bookworm AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# COMMIT is the commit that 'moldau --version' prints. The build context does not include .git.
ARG COMMIT
RUN make dist FORMATS=image PLATFORMS="linux/$(go env GOARCH)" COMMIT="$COMMIT" && \
    tar -xf dist/*.image.tar layer.tar && \
    mkdir /rootfs && \
    tar -xf layer.tar -C /rootfs

FROM scratch
COPY --from=build /rootfs/ /
LABEL org.opencontainers.image.title=Moldau org.opencontainers.image.licenses=Apache-2.0
ENV PATH=/opt/kafka/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    KAFKA_MOLDAU_HTTP_LISTENER=:9080
# This is appuser. Kubernetes can check runAsNonRoot only for a numeric user.
USER 1000:1000
# Health checks for the Apache Kafka image use relative paths such as ./opt/kafka/bin/kafka-topics.sh.
WORKDIR /
EXPOSE 9092 9080
VOLUME /etc/kafka/secrets /var/lib/kafka/data /mnt/shared/config
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m \
    CMD wget -q -O /dev/null http://127.0.0.1:9080/readyz
STOPSIGNAL SIGTERM
CMD ["/etc/kafka/docker/run"]
