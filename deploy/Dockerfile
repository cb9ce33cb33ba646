# Build the image:        docker build -f deploy/Dockerfile -t ferry .
# Copy debugging symbols: docker build -f deploy/Dockerfile --target symbols --output . .
# docs/operate/containers.md describes the image.
FROM rust:1-trixie AS build
RUN apt-get update && apt-get install --yes --no-install-recommends busybox ca-certificates
WORKDIR /src
COPY . .
# The commit for `ferry --version`, since the build context has no .git.
ARG FERRY_COMMIT
RUN scripts/package --only tarball --to /out
RUN deploy/image-root /out/ferry-*.tar.gz /image

FROM scratch AS symbols
COPY --from=build /out/*.debug /

FROM scratch
COPY --from=build /image /
USER 10001:10001
VOLUME /var/lib/ferry
ENV PATH=/usr/local/bin:/usr/bin \
    FERRY_DATA_DIR=/var/lib/ferry
EXPOSE 7101 7201
STOPSIGNAL SIGTERM
ENTRYPOINT ["ferry-entrypoint"]
CMD ["serve"]
