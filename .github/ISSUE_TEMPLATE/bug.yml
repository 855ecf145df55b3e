name: Bug report
description: Moldau fails, loses data, or behaves differently from its documentation or from Apache Kafka.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Do not report a security vulnerability here. SECURITY.md explains how to report it privately.
        If data is damaged, copy the node's data directory before you try to repair it.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: List the commands, or include a small program.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `moldau --version`.
    validations:
      required: true
  - type: input
    id: client
    attributes:
      label: Client library or tool, and its version
  - type: dropdown
    id: kafka
    attributes:
      label: Does the same work with Apache Kafka?
      options:
        - I have not tried it
        - It works with Apache Kafka
        - It also fails with Apache Kafka
  - type: textarea
    id: environment
    attributes:
      label: Environment and configuration
      description: >-
        The operating system, how Moldau was installed, the configuration file, and the output of
        `moldau cluster status`. Remove passwords and keys.
      render: text
  - type: textarea
    id: logs
    attributes:
      label: Logs of the nodes and the client
      render: text
