package registry

import (
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
)

// TestNoRouteRevealsSecretNames checks that no response contains the name of a subject, context or record that the user
// is not authorized to see. It calls every route with every parameter that the user could guess. All protected names
// contain the word "secret", which appears in no request.
func TestNoRouteRevealsSecretNames(t *testing.T) {
	_, root, alice, allow := startSecured(t)
	const (
		record    = `{"schema":"{\"type\":\"record\",\"name\":\"Secret\",\"fields\":[]}"}`
		referring = `{"schema":"[\"int\",\"F\"]","references":[{"name":"F","subject":"own-value","version":1}]}`
	)
	registered := send(t, root, "8 POST /subjects/secret-value/versions "+record)
	guid := regexp.MustCompile(`[-0-9a-f]{36}`).FindString(registered)
	for _, request := range []string{
		`POST /subjects/own-value/versions {"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}"}`,
		"POST /subjects/secret-key/versions " + referring,
		"POST /subjects/:.secret:secret-value/versions " + record,
		"POST /subjects/:.known:secret-value/versions " + record,
		`PUT /config/:.secret-empty: {"compatibility":"NONE"}`,
		`PUT /config/alias {"alias":"secret-value"}`,
		`PUT /config/secret-alias {"alias":"own-value"}`,
	} {
		expect(t, send(t, root, request), "200 ")
	}
	placeholders := map[string][]string{
		"{id}": {"1", "2", "3"}, "{guid}": {guid}, "{version}": {"1"}, "{context}": {".known"},
		"{subject}": {"alias", "own-value", ":.known:"},
	}
	queries := []string{
		"", "?subject=alias&subjectPrefix=:*:&aliases=true&deleted=true&verbose=true&force=true&defaultToGlobal=true",
		"?schemaId=1",
	}
	callAllRoutes := func() {
		for _, route := range routes() {
			for _, path := range expand([]string{"", "/contexts/.known"}, route.path, placeholders) {
				for _, query := range queries {
					request := "8 " + route.method + " " + path + query + ` {"schema":"\"int\""}`
					if response := send(t, alice, request); strings.Contains(strings.ToLower(response), "secret") {
						t.Errorf("%s: %s", request, response)
					}
				}
			}
		}
	}
	// In the full test tier, also call all routes while the user still has no ACLs.
	if testtier.IsFull() {
		callAllRoutes()
	}
	expect(t, send(t, alice, "GET /contexts"), `["."]`)
	expect(t, send(t, root, "GET /contexts"), `[".",".known",".secret",".secret-empty"]`)

	// A permission on one topic must not reveal the names of other topics.
	allow("own", read)
	must.Eventually(t, "the ACL", func() bool { return strings.Contains(send(t, alice, "GET /subjects"), "own-value") })
	callAllRoutes()
	expect(t, send(t, alice, "GET /subjects/own-value/versions/1/referencedby"), "200 []")
	expect(t, send(t, root, "POST /subjects/:.known:own-value/versions "+record), `{"id":1}`)
	expect(t, send(t, alice, "GET /contexts"), `[".",".known"]`)
	expect(t, send(t, alice, "GET /contexts?schemaId=2"), `200 ["."]`)
	expect(t, send(t, alice, "GET /contexts?schemaId=1"), "403 ")
	expect(t, send(t, root, "GET /contexts?schemaId="+guid), `[".",".known",".secret"]`)

	// If the caller may describe the topic, the error names the topic that needs the ACL.
	allow("secret", kmsg.ACLOperationDescribe)
	must.Eventually(t, "the ACL", func() bool {
		return strings.Contains(send(t, alice, "GET /schemas/ids/1"), "on topic secret")
	})
}

// expand appends the URL path segments to each path. A placeholder segment such as {subject} yields one path for each
// of its values in placeholders.
func expand(paths, segments []string, placeholders map[string][]string) []string {
	for _, segment := range segments {
		values := []string{segment}
		if strings.HasPrefix(segment, "{") {
			values = placeholders[segment]
		}
		if len(values) == 0 {
			panic("add values for the placeholder " + segment)
		}
		var longer []string
		for _, path := range paths {
			for _, value := range values {
				longer = append(longer, path+"/"+value)
			}
		}
		paths = longer
	}
	return paths
}
