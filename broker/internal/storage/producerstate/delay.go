package producerstate

import (
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/queueheader"
)

// expirationOf returns the time in milliseconds after which an idle producer expires, given producer.id.expiration.ms.
func expirationOf(id kafka.ProducerID, configuredMs int64) int64 {
	if extension.IsDelayProducer(id) {
		// A delay topic sends its last batch again after an outage of any length, or after a restore (ADR 26).
		return queueheader.MaxDelay.Milliseconds()
	}
	return configuredMs
}
