version: "2"
run:
  # Do not set a timeout. CI runs the linters at idle priority, so they can wait a long time for the tests.
  # `make lint` checks the files with the tag synctests in a second run.
  build-tags: [e2e, planted]
linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - godot
    - govet
    - ineffassign
    - lll
    - misspell
    - noctx
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - unparam
    - unused
  settings:
    depguard:
      rules:
        cores:
          # The pure cores decide; waiting, locking and I/O belong to their shells.
          files:
            - "**/internal/service/registry/catalog/*.go"
            - "**/internal/connect/connectors/debezium/incremental/*.go"
            - "**/internal/streams/plan/*.go"
            - "**/internal/streams/task/*.go"
            - "**/broker/internal/replica/partition/*.go"
            - "**/broker/internal/replica/order/*.go"
            - "**/broker/internal/storage/compaction/*.go"
            - "**/broker/internal/remote/diskless/gc/*.go"
            - "**/broker/internal/coordinator/share/sharestate/*.go"
            - "**/broker/internal/coordinator/share/sharepartition/*.go"
            - "**/broker/internal/kraft/controller/*.go"
            - "**/broker/internal/kraft/balancer/*.go"
            - "**/broker/internal/metadata/*.go"
            - "**/broker/internal/coordinator/group/*/*.go"
            - "!**/grouptest/*.go"
            - "**/broker/internal/coordinator/txn/txnstate/*.go"
            - "!$test"
          deny:
            - pkg: net
              desc: a pure core does no I/O
            - pkg: os
              desc: a pure core does no I/O
            - pkg: sync
              desc: a pure core is single-threaded
            - pkg: context
              desc: a pure core never waits
    errcheck:
      exclude-functions:
        - (io.Closer).Close
    forbidigo:
      forbid:
        - pattern: ^synctest\.Test$
          msg: use bubble.Test, which does not crash the race detector
        - pattern: ^rapid\.Check$
          msg: use proptest.Check, which has a fixed seed
        - pattern: ^kgo\.TryCommit$
          msg: use client.CommitTransaction, which cannot abort silently
    lll:
      line-length: 120
      tab-width: 4
    misspell:
      ignore-rules: [mosquitto]
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
    staticcheck:
      # QF1008 would remove the names of embedded fields, which show the reader where a field comes from.
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-QF1008"]
    sloglint:
      no-global: all
      static-msg: true
  exclusions:
    presets:
      - common-false-positives
    rules:
      - path: _test\.go
        linters: [errcheck, noctx, unparam, bodyclose]
      # A URL cannot be wrapped.
      - source: '^\s*//.*https?://'
        linters: [lll]
      # Users copy the examples, and cannot import internal/base/bubble.
      - path: ^(examples/|internal/base/(bubble|proptest)/|moldautest/example_test\.go)
        linters: [forbidigo]
      # Tests may commit as any other user of franz-go does.
      - path: (_test\.go$|^test/)
        text: kgo\.TryCommit
        linters: [forbidigo]
      # The examples ignore the errors of printing, as ordinary programs do.
      - path: ^examples/
        source: fmt\.Fprint
        linters: [errcheck]
formatters:
  enable: [gofumpt, gci]
  settings:
    gci:
      sections: [standard, default, prefix(moldau.dev/moldau)]
