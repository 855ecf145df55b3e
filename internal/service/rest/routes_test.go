package rest

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestEveryEndpointIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/rest-api.md")
	if err != nil {
		t.Fatal(err)
	}
	short := strings.NewReplacer("/v3/clusters/{cluster}/", "…/", "/consumers/{group}/instances/{instance}/", "…/",
		"{$}", "")
	for _, route := range Routes() {
		method, path, _ := strings.Cut(short.Replace(route.Pattern), " ")
		if !regexp.MustCompile(`(?m)^\|[A-Z, ]*` + method + `[^|]*` + regexp.QuoteMeta("`"+path+"`")).Match(page) {
			t.Errorf("%s %s is missing from docs/reference/rest-api.md", method, path)
		}
	}
}
