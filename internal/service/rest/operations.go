package rest

import (
	"errors"
	"time"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

// These are the timeouts of the Kafka requests that create, change or delete a topic.
const (
	// adminTimeout is shorter than the timeout of the HTTP request, so that the user gets the broker's error.
	adminTimeout = service.Timeout / 2
	// createTimeout is the default timeout of CreateTopics in the Kafka protocol. It is long because creating many
	// partitions takes time.
	createTimeout = time.Minute
)

// operations returns an admin client that acts as the user of the request. As in Confluent's REST Proxy, its topic
// operations return as soon as the controller has accepted the change, without waiting for the brokers.
func (c *call) operations(timeout time.Duration) *admin.Client {
	return admin.New(c.id.Client(), admin.Options{RequestTimeout: timeout, NoTopicWait: true})
}

// brokerError reduces an error of package admin to the code and message that the broker sent, which is what the REST
// API reports. It returns other errors unchanged.
func brokerError(err error) error {
	if rejected, ok := errors.AsType[*client.KafkaError](err); ok {
		return responseError(rejected.Code.Code, &rejected.BrokerMessage)
	}
	return err
}
