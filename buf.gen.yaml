# Generates proto/gen/ from proto/ (`make generate`). The plugins are Go tools of deploy/tools/protoc, so nothing has to
# be installed.
version: v2
clean: true # remove stale generated files
managed:
  enabled: true
  override:
    # The schemas are language-neutral, so the Go package path is set here.
    - file_option: go_package_prefix
      value: github.com/witnessd/witnessd/proto/gen
plugins:
  - local: [go, tool, -modfile=deploy/tools/protoc/go.mod, protoc-gen-go]
    out: proto/gen
    opt: paths=source_relative
  - local: [go, tool, -modfile=deploy/tools/protoc/go.mod, protoc-gen-go-grpc]
    out: proto/gen
    opt: paths=source_relative
