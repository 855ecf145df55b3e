package transforms

import (
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/base/saferegexp"
)

func filterPlugins() []connect.Plugin {
	const predicates = kafkaPackage + "predicates."
	return []connect.Plugin{
		{
			Class: kafkaPackage + "Filter", Doc: "Drops every record that its predicate selects.",
			NewTransform: func(*connect.Config) (connect.Transform, error) {
				return func(*connect.Record) (bool, error) { return false, nil }, nil
			},
		},
		{
			Class: predicates + "RecordIsTombstone", Doc: "Selects records whose value is null.",
			NewPredicate: func(*connect.Config) (connect.Predicate, error) {
				return func(r *connect.Record) bool { return r.Value.Value == nil }, nil
			},
		},
		{
			Class:        predicates + "HasHeaderKey",
			Doc:          "Selects records that have a header.",
			NewPredicate: newHasHeaderKey,
			Settings:     []connect.Setting{{Name: "name", Required: true, Doc: "The name of the header."}},
		},
		{
			Class:        predicates + "TopicNameMatches",
			Doc:          "Selects records by their topic.",
			NewPredicate: newTopicNameMatches,
			Settings: []connect.Setting{
				{Name: "pattern", Required: true, Doc: "A regular expression that must match the whole name."},
			},
		},
	}
}

func newHasHeaderKey(config *connect.Config) (connect.Predicate, error) {
	name := config.String("name")
	return func(r *connect.Record) bool {
		return slices.ContainsFunc(r.Headers, func(h connect.Header) bool { return h.Key == name })
	}, nil
}

func newTopicNameMatches(config *connect.Config) (connect.Predicate, error) {
	pattern, err := saferegexp.CompileJavaFullMatch(config.String("pattern"))
	if err != nil {
		return nil, connect.Invalidf("pattern", "%w", err)
	}
	var results memo.Cache[string, bool]
	return func(r *connect.Record) bool {
		matches, ok := results.Get(r.Topic)
		if !ok {
			matches = pattern.MatchString(r.Topic)
			results.Put(r.Topic, matches, len(r.Topic))
		}
		return matches
	}, nil
}
