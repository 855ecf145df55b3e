package service

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"moldau.dev/moldau/internal/schema/registryclient"
)

// RegistryForTable returns the schema registry as the Iceberg table of a topic may see it. It works only in a broker.
//
// The columns of a table reveal a schema to the readers of its topic, and a producer may put any schema ID into a
// record. The transport therefore acts as the principal Table:TOPIC, which may read the schemas of its own topic, the
// schemas that these refer to, and those that ACLs allow. A denial matches registryclient.ErrOtherTopic.
func (h *Host) RegistryForTable(topic string) registryclient.Transport {
	return func(ctx context.Context, method, target string, body []byte, out any) error {
		isReference := strings.HasPrefix(target, "/subjects/") &&
			!strings.HasPrefix(target, registryclient.SubjectPath(topic+"-value")+"/")
		id := &Identity{
			Principal: "Table:" + topic, Forwarded: true, host: h, ctx: h.ctx,
			mayRead: func(name string) bool { return name == topic || isReference },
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
