# imports_test.go has the import rules; depguard repeats the main ones, so that editors show them.
version: "2"

run:
  modules-download-mode: readonly
  build-tags: [long] # no file has !long, so one pass covers the tests with and without it

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable: [gofmt]
  exclusions:
    paths: [^proto/gen/]

linters:
  default: none
  enable:
    # Mistakes.
    - durationcheck # two durations multiplied
    - errcheck
    - errorlint # errors.Is and errors.As, %w
    - exhaustive # a switch over an enum that forgets a value
    - gochecksumtype # the same for interfaces marked //sumtype:decl
    - govet
    - ineffassign
    - nilerr # an error seen and nil returned: "not reached" must not become "all is well"
    - staticcheck
    - unused
    # The shape of the code.
    - depguard
    - forbidigo
    - funlen
    - gochecknoglobals # a variable of a package is shared by every test, and breaks a synctest bubble
    - gochecknoinits
    - importas
    # How it reads.
    - godot
    - lll
    - misspell
    - modernize
    - nolintlint
    - revive
    - sloglint
    - unconvert
    - usetesting

  settings:
    depguard:
      rules:
        everywhere:
          deny:
            - pkg: math/rand$
              desc: use math/rand/v2, which needs no seed
            - pkg: log$
              desc: use log/slog
            - pkg: github.com/stretchr/testify
              desc: tests compare got with want and say both; no assertion library
            - pkg: github.com/pkg/errors
              desc: use errors and fmt.Errorf with %w
        pure:
          list-mode: strict
          files: ["${config-path}/witnessd/pair/*.go", "${config-path}/agent/lease/*.go", "!$test"]
          allow: [cmp$, errors$, fmt$, iter$, maps$, math$, slices$, strconv$, strings$, time$, unicode$, unicode/utf8$,
            hash/crc32$, net/netip$, github.com/witnessd/witnessd/internal/protocol$,
            github.com/witnessd/witnessd/internal/protocol/hosthealth$,
            github.com/witnessd/witnessd/internal/protocol/lineage$,
            github.com/witnessd/witnessd/internal/protocol/timing$]
        witness:
          files: ["${config-path}/witnessd/**/*.go", "${config-path}/raftstore/*.go", "!$test"]
          deny:
            - pkg: github.com/witnessd/witnessd/agent
              desc: the two sides meet in proto/witness/v1 only
        host:
          files: ["${config-path}/agent/**/*.go", "!$test"]
          deny:
            - pkg: github.com/witnessd/witnessd/witnessd
              desc: the two sides meet in proto/witness/v1 only
            - pkg: github.com/witnessd/witnessd/raftstore
              desc: an agent decides nothing that needs a log
        engines:
          files: ["${config-path}/agent/engine/**/*.go", "!$test"]
          deny:
            - pkg: google.golang.org/grpc
              desc: an engine talks only to its database
            - pkg: github.com/witnessd/witnessd/proto/gen
              desc: an engine talks only to its database
            - pkg: github.com/witnessd/witnessd/internal/identity
              desc: an engine talks only to its database
        raft:
          files: ["!${config-path}/raftstore/*.go"]
          deny:
            - pkg: github.com/hashicorp/raft
              desc: only raftstore knows Raft; its traps are described and avoided there once
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^os\.Exit$
          msg: only main ends the process; return an error, so that what was opened is closed
        - pattern: ^context\.(Background|TODO)$
          msg: only main and tests start a context; take one, so that stopping reaches everything
        - pattern: ^time\.(Now|Since|Until)$
          msg: it stops while the machine is suspended (R1); use internal/sys/clock
        - pattern: ^fmt\.Print(f|ln)?$
          msg: write to the io.Writer that main hands over, or log
        - pattern: ^print(ln)?$
          msg: left over from debugging
    funlen:
      lines: 70
      statements: -1
      ignore-comments: true
    godot:
      scope: noinline
      exclude: ["^ *[-*] ", ":$"]
    importas:
      alias:
        - pkg: github.com/witnessd/witnessd/proto/gen/witness/v1
          alias: witnessv1
        - pkg: github.com/witnessd/witnessd/proto/gen/witnesslog/v1
          alias: logv1
    lll:
      line-length: 120 # write for 100; the rest is for a line that is worse when broken
    modernize:
      disable: [embedlit] # the name of an embedded struct tells the reader which fields belong together
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: early-return
        - name: error-naming
        - name: exported
        - name: indent-error-flow
        - name: package-comments
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: unexported-return
    sloglint:
      no-global: all
      context: scope
      static-msg: true
      msg-style: lowercased
      key-naming-case: snake
      forbidden-keys: [err, time, level, msg, source]
    staticcheck:
      # ST1000 and ST1020 to ST1022 are revive's exported and package-comments; QF are tastes.
      checks: [all, -ST1000, -ST1020, -ST1021, -ST1022, "-QF*"]

  exclusions:
    generated: strict
    paths: [^proto/gen/]
    rules:
      # Main ends the process and starts the context; a CLI prints.
      - path: ^cmd/[^/]+/[^/]+$
        linters: [forbidigo]
        text: ^use of .(os\.Exit|context\.|time\.)
      # Whole-system tests are programs too, and people read what they print.
      - path: ^test/
        linters: [forbidigo, gochecknoglobals]
      # The table of planted bugs quotes the code.
      - path: ^test/tools/mutants/table_
        linters: [lll, funlen]
      # The catalog of warnings and their classification are constant after initialization.
      - path: ^(agent/warning/|internal/protocol/durability)
        linters: [gochecknoglobals]
      - path: ^internal/sys/clock/
        linters: [forbidigo]
        text: time\.
      # A test may be longer than other functions, and its tables are variables.
      - path: _test\.go$
        linters: [funlen, gochecknoglobals, lll]
      - path: _test\.go$
        linters: [forbidigo]
        text: ^use of .(os\.Exit|context\.|time\.|fmt\.Print|print)
      # These test helpers return a refusal that callers may ignore; it only happens to implement error.
      - path: ^(witnessd/pair|test/sim/protocol)/.*_test\.go$
        linters: [errcheck, errorlint]
      - path: _test\.go$
        linters: [errcheck]
        source: ^\s*defer
      # Nothing is lost when closing what was only read fails.
      - linters: [errcheck]
        source: ^\s*defer .*\.Close\(\)
      # Users' backup keys are X25519 keys, which age deprecates. They must keep working, so the tests use them too.
      - linters: [staticcheck]
        text: ^SA1019. filippo\.io/age\.(ParseRecipients|GenerateX25519Identity) is
