package kafka

// These constants are the endpoint types of DescribeCluster (KIP-919). They select whether the response lists the
// brokers or the controllers.
const (
	EndpointBroker     int8 = 1
	EndpointController int8 = 2
)
