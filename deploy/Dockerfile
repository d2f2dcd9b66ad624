# The image used by compose.yaml and kubernetes.yaml. Build it from the root of the repository:
#   docker build -f deploy/Dockerfile -t paxbench .
# To use other base images, set these with --build-arg. The second needs the user and the group "nonroot".
ARG BUILD_IMAGE=golang:1.27
ARG BASE_IMAGE=gcr.io/distroless/static-debian12:nonroot

FROM $BUILD_IMAGE AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -o /paxbench ./cmd/paxbench && mkdir /data

FROM $BASE_IMAGE
COPY --from=build /paxbench /usr/local/bin/paxbench
COPY --from=build --chown=nonroot:nonroot /data /data
ENTRYPOINT ["/usr/local/bin/paxbench"]
