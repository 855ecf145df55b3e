package service

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// RegistryFor returns the schema registry with the permissions of a principal. It works only in a broker.
func (h *Host) RegistryFor(principal string) registryclient.Transport {
	return h.TransportFor(Registry, principal, netip.Addr{}, nil)
}

// Decider reports whether the ACLs allow an action.
type Decider func(context.Context, Action) (bool, error)

// TransportFor returns a service of this process with the permissions of a principal whose credentials are unknown.
// addr may be zero. Outside a broker, decider checks the permissions and must not be nil.
func (h *Host) TransportFor(name Name, principal string, addr netip.Addr, decider Decider) registryclient.Transport {
	return func(ctx context.Context, method, target string, body []byte, out any) error {
		id := &Identity{Principal: principal, Addr: addr, Forwarded: true, host: h, ctx: h.ctx, decider: decider}
		resp, err := h.Call(ctx, id, LocalNode, name, method, target, body)
		if err != nil || resp.Status == http.StatusNoContent {
			return err
		}
		return resp.Decode(out)
	}
}

// RegistryForTable returns the schema registry as the Iceberg table of a topic may see it. It works only in a broker.
//
// The columns of a table reveal a schema to the readers of its topic, and a producer may put any schema ID into a
// record. The transport therefore acts as the principal Table:TOPIC, which may read the schemas of its own topic, the
// schemas that these refer to, and those that ACLs allow. A denial matches registryclient.ErrOtherTopic.
func (h *Host) RegistryForTable(topic string) registryclient.Transport {
	return func(ctx context.Context, method, target string, body []byte, out any) error {
		// A table requests another subject by name only to follow a reference. The registry authorizes the target of an
		// alias, which the author of the reference may be unable to read, so only the named subject's topic is allowed.
		referenced := topic
		if rest, ok := strings.CutPrefix(target, "/subjects/"); ok {
			escaped, _, _ := strings.Cut(rest, "/")
			subject, _ := url.PathUnescape(escaped) // It comes from registryclient.SubjectPath.
			referenced = catalog.Subject(subject).Topic()
		}
		id := &Identity{
			Principal: "Table:" + topic, Forwarded: true, host: h, ctx: h.ctx,
			mayRead: func(name string) bool { return name == topic || name == referenced },
		}
		resp, err := h.Call(ctx, id, LocalNode, Registry, method, target, body)
		if err != nil {
			return err
		}
		err = resp.Decode(out)
		if resp.Status == http.StatusForbidden && h.Config.RegistryURL == "" {
			return fmt.Errorf("%w: register it under %s-value, or allow the principal %s to read the other topic",
				registryclient.ErrOtherTopic, topic, id.Principal)
		}
		return err
	}
}
