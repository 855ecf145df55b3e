package service

import (
	"context"
	"net/http"
)

// prefixKey is the context key of the path below which a request has reached its Host.
type prefixKey struct{}

// BelowPrefix lets several hosts share a port. It returns a handler that removes prefix from the path and calls next.
// The host's cookies get their own names, and its links include the prefix.
func BelowPrefix(prefix string, next http.Handler) http.Handler {
	next = http.StripPrefix(prefix, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), prefixKey{}, prefix)))
	})
}

func prefixOf(r *http.Request) string {
	prefix, _ := r.Context().Value(prefixKey{}).(string)
	return prefix
}
