package serde

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"moldau.dev/moldau/internal/schema/filter"
)

// Filter is a condition on a record: an expression in the language of package filter, or a text search. It is not safe
// for concurrent use.
type Filter struct {
	// Either condition or search is set.
	condition *filter.Filter
	search    search
}

// NewFilter compiles a filter with a bounded amount of work. Text without the syntax of an expression is a search for
// its words. The error is meant for the author of the filter.
func NewFilter(text string) (*Filter, error) {
	if words := parseSearch(text); words != nil {
		return &Filter{search: words}, nil
	}
	condition, err := filter.Compile(text, "key", "value", "headers", "partition", "offset", "timestamp")
	if err != nil {
		return nil, fmt.Errorf("%w\nTo search for this text instead, put it in double quotes", err)
	}
	return &Filter{condition: condition}, nil
}

// Matches reports whether the filter is true for a record. A record does not match if a field is missing or has an
// unexpected type. Matches returns filter.ErrBudget if the evaluation needs too much work, and ctx.Err() if ctx ends
// first.
func (f *Filter) Matches(ctx context.Context, r Record) (bool, error) {
	if f.search != nil {
		return f.search.matches(r), nil
	}
	env := map[string]any{
		"partition": int(r.Partition),
		"offset":    int(r.Offset),
		"timestamp": int(r.Timestamp.UnixMilli()),
	}
	if f.condition.Uses("key") {
		env["key"] = convertNumbers(r.Key.tree())
	}
	if f.condition.Uses("value") {
		env["value"] = convertNumbers(r.Value.tree())
	}
	if f.condition.Uses("headers") {
		headers := map[string]any{}
		for _, h := range r.Headers {
			headers[h.Key] = nil
			if h.Value != nil {
				headers[h.Key] = string(h.Value)
			}
		}
		env["headers"] = headers
	}
	matches, err := f.condition.Matches(ctx, env, len(r.Record.Value))
	if errors.Is(err, filter.ErrBudget) {
		return false, fmt.Errorf("offset %d of partition %d: %w", r.Offset, r.Partition, err)
	}
	return matches, err
}

// convertNumbers replaces each json.Number in tree with an int if it is an integer, and with a float64 otherwise.
func convertNumbers(tree any) any {
	switch tree := tree.(type) {
	case json.Number:
		if n, err := tree.Int64(); err == nil {
			return int(n)
		}
		f, _ := tree.Float64() // A number that is out of range becomes infinity.
		return f
	case []any:
		for i, element := range tree {
			tree[i] = convertNumbers(element)
		}
	case map[string]any:
		for name, field := range tree {
			tree[name] = convertNumbers(field)
		}
	}
	return tree
}
