//go:build e2e

package compat

import "github.com/twmb/franz-go/pkg/kmsg"

// clientTelemetry tests the client telemetry APIs. Without a telemetry plugin, Apache Kafka serves them but does not
// advertise them. The push intervals are long enough that none elapses during the test.
func clientTelemetry(c *client) {
	var instance [16]byte
	next := func() {
		instance[0]++
		instance[15] += 3
	}
	subscribe := func(name string, configs ...string) {
		r := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: name}
		for i := 0; i < len(configs); i += 2 {
			r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{
				Name:  configs[i],
				Value: &configs[i+1],
			})
		}
		c.callUnrecorded(&kmsg.AlterConfigsRequest{Version: 2, Resources: []kmsg.AlterConfigsRequestResource{r}})
	}
	await := func(intervalMs int32) {
		c.retryUntil("the subscription is known",
			new(kmsg.GetTelemetrySubscriptionsRequest), func(r kmsg.Response) bool {
				return r.(*kmsg.GetTelemetrySubscriptionsResponse).PushIntervalMillis == intervalMs
			})
	}
	get := func(name string) int32 {
		return c.call(name, &kmsg.GetTelemetrySubscriptionsRequest{
			ClientInstanceID: instance,
		}).(*kmsg.GetTelemetrySubscriptionsResponse).SubscriptionID
	}
	push := func(name string, req kmsg.PushTelemetryRequest) {
		req.ClientInstanceID = instance
		c.call(name, &req)
	}
	push("without an id", kmsg.PushTelemetryRequest{})
	next()
	id := get("without a subscription")
	get("too soon")

	subscribe("others", "metrics", "b", "interval.ms", "200000", "match", "client_id=comp")
	subscribe("ours", "metrics", "a", "interval.ms", "290000", "match", "client_id=comp.*")
	await(290_000)
	push("under the old subscription", kmsg.PushTelemetryRequest{SubscriptionID: id})
	id = get("the new subscription")
	push("a terminating push is allowed at any time", kmsg.PushTelemetryRequest{SubscriptionID: id, Terminating: true})
	push("after the terminating push", kmsg.PushTelemetryRequest{SubscriptionID: id})

	subscribe("others", "metrics", "*", "interval.ms", "280000")
	await(280_000)
	for codec := range int8(6) {
		next()
		push("each codec, and an unknown one", kmsg.PushTelemetryRequest{
			SubscriptionID:  get("two subscriptions"),
			CompressionType: codec,
		})
	}
	get("after an unknown codec")
	next()
	id = get("another client")
	push("too large", kmsg.PushTelemetryRequest{SubscriptionID: id, Metrics: make([]byte, 1<<20+1)})
	push("too soon", kmsg.PushTelemetryRequest{SubscriptionID: id})
	subscribe("others")
	subscribe("ours")
	await(300_000)
}
