package datagen

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
)

func settings(key, value string) map[string]string {
	return map[string]string{
		"kafka.topic":  "t",
		"max.interval": "0",
		"random.seed":  "1",
		"iterations":   "20",
		key:            value,
	}
}

func texts(records []connect.Record) (all []string) {
	for _, r := range records {
		all = append(all, connecttest.Text(r.Value.Value))
	}
	return all
}

func TestQuickstartsMatchTheirSchemas(t *testing.T) {
	for name := range quickstarts() {
		// The kit validates each record.
		records := connecttest.StartSource(t, Plugins()[0], settings("quickstart", strings.ToUpper(name))).Next(20)
		if len(records) != 20 || records[0].Key.Value == nil {
			t.Errorf("%s: got %d records, the first with the key %v", name, len(records), records[0].Key.Value)
		}
	}
}

func TestCrashesDoNotChangeTheData(t *testing.T) {
	config := settings("quickstart", "orders")
	want := texts(connecttest.StartSource(t, Plugins()[0], config).Next(20))
	other := texts(connecttest.StartSource(t, Plugins()[0], config, connecttest.WithIndex(1, 2)).Next(20))
	if want[0] == other[0] {
		t.Errorf("two tasks have both written %s", want[0])
	}
	config["max.interval"] = "2" // Each batch then has one record.
	connecttest.CheckSource(t, Plugins()[0], config, want...)
}

func TestContinuesAtTheOffsetOfJava(t *testing.T) {
	offset := connect.Offset{
		Partition: map[string]any{"task.id": int64(0)},
		Offset: map[string]any{
			"task.generation":   int64(3),
			"current.iteration": int64(18),
			"random.seed":       int64(-5),
		},
	}
	config := settings("quickstart", "orders")
	records := connecttest.StartSource(t, Plugins()[0], config, connecttest.WithOffsets(offset)).
		Next(2)
	if r := records[0]; len(records) != 2 || r.Key.Value != int32(18) || r.Headers[0].Value != int64(3) {
		t.Errorf("got %d records, the first with the key %v and the headers %v", len(records), r.Key.Value, r.Headers)
	}
}

func TestArgProperties(t *testing.T) {
	array := `{"type":"array","items":` + between("int", 1, 3) + "}"
	for _, c := range []struct{ kind, args, want string }{
		{`{"type":"int"}`, `"iteration":{"start":0,"restart":5,"step":2,"initial":1}`, `1 3 0 2 4 1 `},
		{`{"type":"long"}`, `"iteration":{"start":2,"restart":-1}`, `2 1 0 2 1 0 `},
		{`{"type":"double"}`, `"iteration":{"start":0.5,"restart":2}`, `0.5 1.5 1 0.5 1.5 1 `},
		{`{"type":"boolean"}`, `"iteration":{"start":true}`, `(true false ){3}`},
		{`{"type":"string"}`, `"iteration":{"start":9},"prefix":"u"`, `u9 u10 .*`},
		{`{"type":"boolean"}`, `"odds":1`, `(true ){6}`},
		{`{"type":"string"}`, `"length":3,"suffix":"!"`, `([a-z]{3}! ){6}`},
		{`{"type":"string"}`, `"regex":"(a|bc)\\d{2}[^x]?"`, `((a|bc)\d\d[^x]? ){6}`},
		{`{"type":"string"}`, `"regex":"x+","length":{"min":2,"max":4}`, `(xxx? ){6}`},
		{`{"type":"long"}`, `"options":[4,8]`, `([48] ){6}`},
		{array, `"length":{"min":1,"max":3}`, `(\[[12](,[12])?\] ){6}`},
		{`{"type":"map","values":["null","int"]}`, `"length":1,"keys":{"regex":"k"}`, `(\{"k":(null|-?\d+)\} ){6}`},
		{`{"type":"int"}`, `"range":{"min":3,"max":3}`, `f: the min of a range .*`},
		{`{"type":"int"}`, `"options":["a"]`, `f: option 0 is not .*`},
		{`{"type":"int"}`, `"iteration":{"start":0,"restart":5,"step":-1}`, `f: the step of .*`},
		{`{"type":"string"}`, `"regex":"(x*)*","length":100000`, `f: a record could be larger .*`},
		{array, `"length":9000000000`, `f: a record could be larger .*`},
	} {
		var got strings.Builder
		p, err := parsePlan(record("R", "f", constrained(c.kind, "%s", c.args)))
		if err != nil {
			got.WriteString(err.Error())
		}
		for i := 0; i < 6 && err == nil; i++ {
			value := p.generate(rand.New(rand.NewPCG(uint64(i), 0))).(*connect.Struct)
			got.WriteString(connecttest.Text(value.Values[0]) + " ")
		}
		if !regexp.MustCompile("^" + c.want + "$").MatchString(got.String()) {
			t.Errorf("%s: got %q, want %s", c.args, &got, c.want)
		}
	}
}

func FuzzPlan(f *testing.F) {
	for _, q := range quickstarts() {
		f.Add(q.schema)
	}
	f.Add(
		record(
			"R",
			"u",
			`["null","int",{"type":"fixed","name":"F","size":2}]`,
			"e",
			`{"type":"enum","name":"E","symbols":["A"]}`,
		),
	)
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := parsePlan(text); err == nil {
			if err := p.schema.Validate(p.generate(rand.New(rand.NewPCG(1, 2)))); err != nil {
				t.Fatal(err)
			}
		}
	})
}
