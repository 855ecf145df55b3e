package arch

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// plainKafka lists the directories whose general code must read as plain Kafka (ADR 29).
var plainKafka = []string{"broker/internal/storage", "broker/internal/replica", "broker/internal/api/records"}

// featureFiles lists the files in plainKafka that connect the general code to a feature.
var featureFiles = []string{
	"broker/internal/api/records/features.go",
	"broker/internal/api/records/produce_diskless.go",
	"broker/internal/api/records/produce_queues.go",
	"broker/internal/replica/diskless.go",
	"broker/internal/replica/mirror.go",
	"broker/internal/storage/holds.go",
	"broker/internal/storage/mirror.go",
	"broker/internal/storage/producerstate/delay.go",
	"broker/internal/storage/producerstate/mirror.go",
}

// featureName matches the identifiers and import paths that name a feature. Kafka uses the word "delay" too.
var featureName = regexp.MustCompile(
	`(?i)diskless|mirror|iceberg|backup|journal|delay(s$|topic|target|producer)|/delay\b|^Feeds(Table|Index)$`)

func TestGeneralCodeNamesNoFeature(t *testing.T) {
	s := moduleSyntax(t)
	namesFeature := map[string]bool{}
	for name, file := range s.files {
		if !IsBelow(name, plainKafka) || strings.HasSuffix(name, "_test.go") {
			continue
		}
		for node := range ast.Preorder(file) {
			var text string
			switch node := node.(type) {
			case *ast.Ident:
				text = node.Name
			case *ast.ImportSpec:
				text = node.Path.Value
			}
			if !featureName.MatchString(text) {
				continue
			}
			namesFeature[name] = true
			if !slices.Contains(featureFiles, name) {
				t.Errorf("%s:%d names the feature %s: ask config.Mode or storage.Log.Limit instead",
					name, s.positions.Position(node.Pos()).Line, text)
			}
		}
	}
	for _, name := range featureFiles {
		if !namesFeature[name] {
			t.Errorf("%s names no feature: remove it from featureFiles", name)
		}
	}
}
