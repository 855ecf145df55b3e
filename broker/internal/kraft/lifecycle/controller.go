package lifecycle

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// RegisterController registers this node as a controller with the active controller, including its listeners and
// supported feature levels (KIP-919). o.Listeners must be the controller listeners. It retries until it succeeds, ctx
// is done, or the error is not retriable. Nothing depends on the registration, so it may run concurrently with the rest
// of startup.
func RegisterController(ctx context.Context, o Options, incarnation kafka.UUID) error {
	req := kmsg.NewPtrControllerRegistrationRequest()
	req.Version = req.MaxVersion()
	req.ControllerID = int32(o.NodeID)
	req.IncarnationID = incarnation
	for _, listener := range o.Listeners {
		to := kmsg.NewControllerRegistrationRequestListener()
		to.Name = listener.Name
		to.Host = listener.Host
		to.Port = listener.Port
		to.SecurityProtocol = listener.SecurityProtocol
		req.Listeners = append(req.Listeners, to)
	}
	for _, f := range metadata.SupportedFeatures() {
		feature := kmsg.NewControllerRegistrationRequestFeature()
		feature.Name = f.Name
		feature.MinSupportedVersion = f.Min
		feature.MaxSupportedVersion = f.Max
		req.Features = append(req.Features, feature)
	}
	extension.PutJSON(&req.UnknownTags, extension.NodeDirectoriesTag, o.Directories)
	var logOnce sync.Once
	err := retryBackoff.Retry(ctx, func() error {
		_, err := o.Controller.RegisterController(ctx, req)
		if isRefusedAsDecommissioned(err) {
			logOnce.Do(o.logDecommissioned)
		}
		return err
	}, backoff.If(isRetriable))
	if err != nil {
		return fmt.Errorf("register controller %d: %w", o.NodeID, err)
	}
	return nil
}
