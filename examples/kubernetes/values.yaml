# A production cluster with separate controllers, racks, TLS and logins. See docs/operations/kubernetes.md.
replicaCount: 3
controllers:
  replicaCount: 3
racks:
  enabled: true
settings:
  auto.create.topics.enable: false

# The certificate is in the Secret moldau-tls. With cert-manager, add "issuerRef: {name: YOUR_ISSUER}".
tls:
  enabled: true
sasl:
  enabled: true

console:
  enabled: true
schemaRegistry:
  enabled: true

# cluster.yaml reads SHOP_PASSWORD from this Secret.
apply:
  secrets: [moldau-passwords]
  registryLogin:
    user: shop
    passwordEnv: SHOP_PASSWORD
