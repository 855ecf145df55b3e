# The topics, users, ACLs and schemas of the cluster in values.yaml. See docs/operations/apply.md.
topics:
  - name: orders
    partitions: 12

users:
  - name: shop
    mechanism: SCRAM-SHA-512
    passwordEnv: SHOP_PASSWORD

acls:
  - principal: User:shop
    operations: [read, write]
    topics: [orders]
  - principal: User:shop
    operations: [read]
    groups: [shop]

schemas:
  - subject: orders-value
    schema: |
      {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}
