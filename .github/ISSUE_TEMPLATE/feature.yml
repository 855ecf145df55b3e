name: Feature request
description: You need something that Moldau does not do, or that the documentation does not explain.
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What are you trying to do?
      description: Describe the task, and how you do it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What should Moldau do?
      description: If Apache Kafka has this feature, name its KIP, setting or tool.
