# A static binary in an empty image, run by nobody, that needs only its volume to be writable:
#
#   docker build -f deploy/Dockerfile -t vaultaire .
#   docker run --read-only -v vaultaire:/var/lib/vaultaire -p 9000:9000 vaultaire
FROM rust:1.95-alpine AS build
RUN apk add --no-cache gcc musl-dev make
WORKDIR /build
COPY . .
# musl's target links everything in; the profile is the smallest and fastest one.
RUN cargo build --profile dist --locked --features graphql \
    && cargo build --profile dist --locked -p vaultaire-functions \
    && mkdir -p /image/etc/vaultaire /image/var/lib/vaultaire \
    && cp target/dist/vaultaire target/dist/vaultaire-functions /image/ \
    && cp deploy/vaultaire.toml /image/etc/vaultaire/vaultaire.toml

FROM scratch
# Certificates of the public authorities, for backends on https.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /image/vaultaire /image/vaultaire-functions /
COPY --from=build /image/etc/vaultaire /etc/vaultaire
COPY --from=build --chown=65532:65532 /image/var/lib/vaultaire /var/lib/vaultaire
USER 65532:65532
VOLUME /var/lib/vaultaire
# Nothing else is writable. A folder below it would be missing in volumes that exist already.
ENV TMPDIR=/var/lib/vaultaire
# S3, admin, metrics. The last two listen on loopback unless the configuration says otherwise.
EXPOSE 9000 9001 9002
STOPSIGNAL SIGTERM
ENTRYPOINT ["/vaultaire"]
CMD ["server", "--config", "/etc/vaultaire/vaultaire.toml"]
