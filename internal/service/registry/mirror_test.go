package registry

import (
	"fmt"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/mirrortest"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestSchemaIDsAreKeptAndNeverReusedInFailoverAndFailback(t *testing.T) {
	a, b := start(t, 1)[0], servicetest.Start(t, service.Services{Definition()}, 1)[0]
	post := func(n *servicetest.Node, name string) string {
		text := fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)
		return send(t, n.Registry, fmt.Sprintf(`POST /subjects/%s/versions {"schema":%q}`, name, text))
	}
	names := map[int]string{}
	register := func(n *servicetest.Node, name string) (id int) {
		response := post(n, name)
		if _, err := fmt.Sscanf(response, `200 {"id":%d`, &id); err != nil || names[id] != "" {
			t.Fatalf("%s has received %s after %v", name, response, names)
		}
		names[id] = name
		return id
	}
	awaitReadOnlyCopy := func(n *servicetest.Node, id int) {
		must.Eventually(t, "the copy of "+names[id], func() bool {
			return strings.Contains(send(t, n.Registry, fmt.Sprint("GET /schemas/ids/", id)), names[id])
		})
		expect(t, post(n, names[id]), fmt.Sprint(`200 {"id":`, id)) // Serializers register existing schemas.
		expect(t, post(n, "refused"), `422 {"error_code":42205`)
		expect(t, post(n, "refused"), "read-only because the mirror east")
	}

	expect(t, send(t, b.Registry, "GET /subjects"), "200 []")
	mirror := mirrortest.Create(t, connect(t, b), a.Kafka)
	awaitReadOnlyCopy(b, register(a, "first"))
	mirror.FailOver()
	lost, second := register(a, "lost"), register(b, "second")

	mirror = mirrortest.FailBack(t, connect(t, a), b.Kafka)
	awaitReadOnlyCopy(a, second)
	expect(t, send(t, a.Registry, fmt.Sprint("GET /schemas/ids/", lost)), "40403")
	mirror.FailOver()
	register(b, "late")
	register(a, "third")
}
