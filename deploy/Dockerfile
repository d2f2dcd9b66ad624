# The image used by compose.yaml and kubernetes.yaml. Build it from the root of the repository:
#   docker build -f deploy/Dockerfile -t paxbench .
FROM golang:1.26 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -o /paxbench ./cmd/paxbench && mkdir /data

FROM gcr.io/distroless/static-debian12:nonroot
COPY --from=build /paxbench /usr/local/bin/paxbench
COPY --from=build --chown=nonroot:nonroot /data /data
ENTRYPOINT ["/usr/local/bin/paxbench"]
