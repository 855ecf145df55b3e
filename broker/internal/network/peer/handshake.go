package peer

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
)

// supportedVersions maps each API key to the versions that a node supports.
type supportedVersions map[int16]versionRange

type versionRange struct{ first, last int16 }

// negotiate lowers the version of req to the highest one that the node supports. It returns UNSUPPORTED_VERSION if
// there is none.
func (v supportedVersions) negotiate(req kmsg.Request) error {
	api, served := v[req.Key()]
	version := min(req.GetVersion(), api.last)
	if !served || version < api.first {
		return kafka.Errorf(kerr.UnsupportedVersion, "The node does not support version %d of the %s API.",
			req.GetVersion(), protocol.KeyName(req.Key()))
	}
	req.SetVersion(version)
	return nil
}

// handshake fetches the API versions of the node, and authenticates if SASL is configured.
func (l *link) handshake(deadline time.Time) error {
	resp, err := l.fetchVersions()
	if err != nil {
		return err
	}
	l.client.mu.Lock()
	l.cannotEndPolls = !extension.Has(&resp.UnknownTags, extension.EndLongPollTag)
	l.client.mu.Unlock()
	l.versions = supportedVersions{}
	for _, api := range resp.ApiKeys {
		l.versions[api.ApiKey] = versionRange{api.MinVersion, api.MaxVersion}
	}
	if l.client.o.SASL == nil {
		return nil
	}
	return l.login(deadline)
}

// login authenticates the connection. It schedules re-authentication after six sevenths of the session lifetime, so
// that requests reach the node before the session expires (KIP-368).
func (l *link) login(deadline time.Time) error {
	ctx, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	var sentAt time.Time
	lifetime, err := sasl.Login(ctx, l.client.o.SASL, l.address, func(req kmsg.Request) (kmsg.Response, error) {
		if err := l.versions.negotiate(req); err != nil {
			return nil, err
		}
		sentAt = time.Now()
		resp := req.ResponseKind()
		return resp, l.roundTrip(req, resp, new([]byte))
	})
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.reauthAt = time.Time{}
	if lifetime > 0 {
		l.reauthAt = sentAt.Add(lifetime - lifetime/7)
	}
	return err
}

// fetchVersions sends ApiVersions. A node that does not support the request's version responds in version 0 and lists
// its own versions. In that case fetchVersions retries with the older version.
func (l *link) fetchVersions() (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = req.MaxVersion()
	req.ClientSoftwareName = "moldau"
	req.ClientSoftwareVersion = version.Number
	if l.client.o.IsBackground {
		req.ClientSoftwareName += extension.BackgroundSuffix
	}
	req.UnknownTags.Set(extension.EndLongPollTag, nil)
	if id := l.client.o.ClusterID; id != "" && l.node >= 0 {
		req.ClusterID = &id
		req.NodeID = int32(l.node)
	}
	for {
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.Version = req.Version
		if err := l.roundTrip(req, resp, new([]byte)); err != nil {
			return nil, err
		}
		if resp.ErrorCode == 0 {
			return resp, nil
		}
		older := int16(0)
		for _, api := range resp.ApiKeys {
			if api.ApiKey == protocol.APIVersionsKey {
				older = api.MaxVersion
			}
		}
		if resp.ErrorCode != kerr.UnsupportedVersion.Code || older < 0 || older >= req.Version {
			return nil, fmt.Errorf("ApiVersions: %w", kerr.ErrorForCode(resp.ErrorCode))
		}
		req.Version = older
	}
}

// isUnsupportedVersion reports whether an ApiVersions response, which starts with its correlation ID, has the error
// UNSUPPORTED_VERSION.
func isUnsupportedVersion(frame []byte) bool {
	return len(frame) >= 6 && int16(binary.BigEndian.Uint16(frame[4:])) == kerr.UnsupportedVersion.Code
}
