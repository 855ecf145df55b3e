# The first mirror has every key that the schema allows.
mirrors:
  - name: east
    source: {bootstrap.servers: "east:9092", security.protocol: SASL_SSL, sasl.mechanism: PLAIN}
    sourceSecret:
      name: east-login
      keys: {sasl.jaas.config: jaas, ssl.truststore.certificates: ca.crt}
    topics: ['orders\..*']
    excludeTopics: [.*-test]
    groups: [billing]
    excludeGroups: [console-.*]
    acls: true
    skipSchemas: true
    skipDefinitions: true
    throttle: 50000000
    replicationFactor: 3
    syncInterval: 5s
    allowMissedDeletes: true
  - name: west
    source: {bootstrap.servers: "west:9092"}
    sourceSecret: {name: west-login, keys: {sasl.jaas.config: jaas}}
  - name: north
    source: {bootstrap.servers: "north:9092"}
