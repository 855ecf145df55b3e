package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAliasOfReferencedSubjectRevealsNoOtherSchema(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	root := basicHeader("root", "secret")
	register := func(subject, property, references string) {
		text := `{"type":"object","properties":{` + property + `}}`
		body := fmt.Sprintf(`{"schemaType":"JSON","schema":%q,"references":[%s]}`, text, references)
		c.check(c.send("POST /registry/subjects/"+subject+"/versions", root, body), 200, "")
	}
	register("payroll-value", `"salary":{"type":"integer"}`, "")
	for i, topic := range []string{"plain", "aliased"} {
		shared := "shared/" + topic
		register("shared%2F"+topic, `"street":{"type":"string"}`, "")
		register(topic+"-value", `"x":{"$ref":"r.json"}`, `{"name":"r.json","subject":"`+shared+`","version":1}`)
		want := "street"
		if topic == "aliased" {
			c.check(c.send("PUT /registry/config/shared%2F"+topic, root, `{"alias":"payroll-value"}`), 200, "")
			want = "belongs to another topic"
		}
		c.createTable(topic)
		record := &kgo.Record{Topic: topic, Value: []byte{0, 0, 0, 0, byte(3 + i), '{', '}'}}
		if err := c.kafka.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		got := c.await(tablesPath+"/"+topic, root, `"total-records":"1"`)
		if strings.Contains(got, "salary") || !strings.Contains(got, want) {
			t.Errorf("%s: want %q and no salary, got %s", topic, want, got)
		}
	}
}
