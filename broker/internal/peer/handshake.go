package peer

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
)

// versions are those that a node serves, by API key.
type versions map[int16]versionRange

type versionRange struct{ first, last int16 }

// choose sets the newest version that the node and the request allow.
func (v versions) choose(req kmsg.Request) error {
	api, served := v[req.Key()]
	version := min(req.GetVersion(), api.last)
	if !served || version < api.first {
		return kafka.Errorf(kerr.UnsupportedVersion, "The node does not support version %d of the %s API.", req.GetVersion(), protocol.KeyName(req.Key()))
	}
	req.SetVersion(version)
	return nil
}

// handshake learns what the node serves, and authenticates.
func (l *link) handshake(deadline time.Time) error {
	resp, err := l.askVersions()
	if err != nil {
		return err
	}
	l.versions = versions{}
	for _, api := range resp.ApiKeys {
		l.versions[api.ApiKey] = versionRange{api.MinVersion, api.MaxVersion}
	}
	if l.client.o.SASL == nil {
		return nil
	}
	return l.login(deadline)
}

// login begins a session, of which the last seventh is left for requests to arrive in (KIP-368).
func (l *link) login(deadline time.Time) error {
	ctx, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	var asked time.Time
	lifetime, err := sasl.Login(ctx, l.client.o.SASL, l.address, func(req kmsg.Request) (kmsg.Response, error) {
		if err := l.versions.choose(req); err != nil {
			return nil, err
		}
		asked = time.Now()
		resp := req.ResponseKind()
		return resp, l.ask(req, resp, new([]byte))
	})
	if l.loginAgain = (time.Time{}); lifetime > 0 {
		l.loginAgain = asked.Add(lifetime - lifetime/7)
	}
	return err
}

// askVersions sends ApiVersions, again in an older version if the node does not know
// the newest: it then answers in version 0, with those it knows.
func (l *link) askVersions() (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = req.MaxVersion()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "moldau", "1"
	if id := l.client.o.ClusterID; id != "" && l.node >= 0 {
		req.ClusterID, req.NodeID = &id, int32(l.node)
	}
	for {
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.Version = req.Version
		if err := l.ask(req, resp, new([]byte)); err != nil {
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

// unsupported reports whether a response to ApiVersions, correlation id first, says that
// its version is not known.
func unsupported(frame []byte) bool {
	return len(frame) >= 6 && int16(binary.BigEndian.Uint16(frame[4:])) == kerr.UnsupportedVersion.Code
}
