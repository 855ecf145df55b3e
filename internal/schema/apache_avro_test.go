package schema

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// apacheAvroDigest is the SHA-256 hash of the output of testdata/avro/Oracle.java for the generated schema pairs. `make
// schemas` runs that program and shows where its results differ from ours.
const apacheAvroDigest = "a5a8df69ed3e951e507c4ddf7c2329ecac0c097d4528f76bc5fcebc54f10754c"

func TestTextAndCompatibilityMatchApacheAvro(t *testing.T) {
	if os.Getenv("AVRO_LIBS") == "" {
		testtier.RequireFull(t)
	}
	t.Parallel()
	var pairs, ours []string
	counts := map[string]int{}
	for seed := uint64(0); len(pairs)-counts["invalid"] < 10_000; seed++ {
		a, b := generateAvro(seed, 0), generateAvro(seed, 0.08)
		x, errX := Parse(Source{Text: a})
		y, errY := Parse(Source{Text: b})
		texts, result := "", "invalid"
		if errX == nil && errY == nil {
			texts = fmt.Sprint(x.Text(), "\t", y.Text(), "\t", x.CheckDefaults() == nil, "\t",
				y.CheckDefaults() == nil, "\t")
			result = fmt.Sprint(Check(x, y, "") == nil, "\t", Check(y, x, "") == nil)
		}
		pairs, ours = append(pairs, a+"\t"+b+"\n"), append(ours, texts+result+"\n")
		counts[result]++
	}
	t.Log(counts)
	if libs := os.Getenv("AVRO_LIBS"); libs != "" {
		cmd := exec.Command("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", libs+"/*",
			"testdata/avro/Oracle.java")
		cmd.Stdin, cmd.Stderr = strings.NewReader(strings.Join(pairs, "")), t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		theirs, differing := strings.SplitAfter(string(out), "\n"), 0
		for i := range pairs {
			if ours[i] != theirs[i] {
				differing++
				if differing <= 5 {
					t.Errorf("\n%sours:   %stheirs: %s", pairs[i], ours[i], theirs[i])
				}
			}
		}
		t.Logf("%d results differ; the results of Apache Avro have the digest %x", differing, sha256.Sum256(out))
	}
	if digest := fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(ours, "")))); digest != apacheAvroDigest {
		t.Errorf("got results with the digest %s, want the digest of Apache Avro's results", digest)
	}
}

// avroGenerator generates random Avro schemas. Each type has its own seed, so a mutation in one type leaves the rest of
// the schema unchanged.
type avroGenerator struct {
	noise   *rand.Rand
	rate    float64
	defined []string
}

func generateAvro(seed uint64, noise float64) string {
	g := avroGenerator{noise: rand.New(rand.NewPCG(seed, 1)), rate: noise}
	return g.typ(seed, 0, "", "record", "record", "record", "record", "record", "union", "enum", "array")
}

func (g *avroGenerator) pick(r *rand.Rand, choices ...string) string {
	i := r.Uint64()
	if g.noise.Float64() < g.rate {
		i = g.noise.Uint64()
	}
	return choices[i%uint64(len(choices))]
}

func (g *avroGenerator) object(r *rand.Rand, members ...string) string {
	members = append(members,
		g.pick(r, "", "", "", `"doc": ""`, `"doc": "a \"b\"\n\u001f/\u00e9 € <&>"`, `"doc": null`),
		g.pick(r, "", "", "", `"z": {"b": [1.50, 1e7, 2.5E-4, -0.0], "a": null}`,
			`"a": 1234567890123456789`, `"avro.java.string": "String"`))
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return "{ " + strings.Join(nonEmpty(members), " , ") + " }"
}

func (g *avroGenerator) typ(seed uint64, depth int, space string, kinds ...string) string {
	r := rand.New(rand.NewPCG(seed, 0))
	inner := []string{
		"primitive", "primitive", "logical", "enum", "fixed", "mention", "record", "array", "map", "union", "union",
	}
	if depth > 1 {
		inner = inner[:6]
	}
	switch kind := g.pick(r, kinds...); {
	case kind == "mention" && len(g.defined) > 0:
		return `"` + strings.TrimPrefix(g.pick(r, g.defined...), g.pick(r, "", space+".")) + `"`
	case kind == "logical":
		return g.object(r, g.pick(r, `"type": "string"`,
			`"logicalType": "date", "type": "int"`, `"type": "long", "logicalType": "timestamp-millis"`,
			`"scale": 2, "type": "bytes", "precision": 9, "logicalType": "decimal"`,
			`"type": "bytes", "logicalType": "decimal", "precision": 4`))
	case kind == "array" || kind == "map":
		return g.object(r, `"type": "`+kind+`"`,
			`"`+avroPartKey(kind)+`": `+g.typ(r.Uint64(), depth+1, space, inner...))
	case kind == "union":
		return "[" + g.pick(r, "", `"null", `) + g.typ(r.Uint64(), depth+1, space, inner[:min(9, len(inner))]...) +
			g.pick(r, "", `, "long"`, `, "string", "double"`) + "]"
	case kind == "record" || kind == "enum" || kind == "fixed":
		return g.named(r, kind, depth, space, inner)
	}
	return `"` + g.pick(r, "null", "boolean", "int", "long", "float", "double", "bytes", "string") + `"`
}

func (g *avroGenerator) named(r *rand.Rand, kind string, depth int, space string, inner []string) string {
	number, namespace := fmt.Sprint(r.Uint64()%500), ""
	name := g.pick(r, "A", "A", "A", "B", "x.y.A") + number
	if own := g.pick(r, "-", "-", "", "x.y", "shop"); own != "-" {
		space, namespace = own, `"namespace": "`+own+`"`
	}
	full := newAvroName(name, space)
	g.defined = append(g.defined, full.FullName())
	aliases := strings.ReplaceAll(
		g.pick(r, "", "", `"aliases": []`, `"aliases": ["B#", "A#"]`, `"aliases": ["x.y.A#", "shop.B#", "B#"]`), "#",
		number)
	body := `"size": ` + g.pick(r, "4", "16")
	switch kind {
	case "enum":
		body = `"symbols": ["X"` + g.pick(r, "", `, "Y"`, `, "Z", "Y"`) + "]" + g.pick(r, "", "", `, "default": "X"`)
	case "record":
		var fields []string
		for i := range 4 {
			if r := rand.New(rand.NewPCG(r.Uint64(), 0)); g.pick(r, "", "there", "there") != "" {
				// Apache Avro throws an exception if a field has its own name as an alias.
				names := g.pick(r, "fg", "fg", "gf")
				fields = append(fields, g.object(r, fmt.Sprintf(`"name": "%c%d"`, names[0], i),
					`"type": `+g.typ(r.Uint64(), depth+1, full.namespace, inner...),
					g.pick(r, "", "", "", `"default": null`,
						`"default": 1.10`, `"default": "7"`, `"default": {"k": [3]}`),
					g.pick(r, "", "", "", `"order": "ascending"`, `"order": "IGNORE"`),
					g.pick(r, "", "", "", fmt.Sprintf(`"aliases": ["old", "%c%d"]`, names[1], i))))
			}
		}
		kind = g.pick(r, kind, kind, kind, "error")
		body = `"fields": [` + strings.Join(fields, ", ") + "]"
	}
	return g.object(r, `"type": "`+kind+`"`, `"name": "`+name+`"`, namespace, aliases, body)
}
