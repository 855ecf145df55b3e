// Package credentials serves the APIs of SCRAM's users (KIP-554) and of delegation tokens (KIP-48,
// KIP-373). It describes them from the node's metadata, and hands changes to the active controller.
//
// Differs from Kafka: controllers answer DescribeUserScramCredentials and DescribeDelegationToken,
// which there they offer and fail at.
//
// In Apache Kafka: KafkaApis, ControllerApis, ScramImage, DelegationTokenManager.
package credentials

import (
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
)

// Handlers serve both kinds of listeners.
type Handlers struct {
	// Forward hands a request to the active controller.
	Forward request.Handler
	Image   func() *metadata.Image
	// TokenKey is delegation.token.secret.key.
	TokenKey string
}
