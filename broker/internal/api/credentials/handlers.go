// Package credentials serves the APIs for SCRAM credentials (KIP-554) and delegation tokens (KIP-48, KIP-373). It
// serves reads from the node's metadata and forwards changes to the active controller.
//
// Differs from Kafka: controllers serve DescribeUserScramCredentials and DescribeDelegationToken. Kafka's controllers
// advertise these APIs but fail the requests.
//
// In Apache Kafka: KafkaApis, ControllerApis, ScramImage, DelegationTokenManager.
package credentials

import (
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
)

// Handlers serves the credential APIs on both broker and controller listeners.
type Handlers struct {
	// Forward sends a request to the active controller.
	Forward request.Handler
	Image   func() *metadata.Image
	// TokenKey is the value of delegation.token.secret.key.
	TokenKey string
}
