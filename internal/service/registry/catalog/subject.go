package catalog

import (
	"strings"
	"unicode"
)

// Subject is a subject name. It has the form "name" in the default context, and ":.context:name" in other contexts. A
// Subject with an empty name refers to the context itself.
type Subject string

const (
	// DefaultContext is the context of an unqualified subject.
	DefaultContext = "."
	// AnyContext is the wildcard that matches all contexts in a subject prefix.
	AnyContext = "*"
	// global is the scope of the settings that apply to all contexts.
	global Subject = ":.__GLOBAL:"
	// maxSubject is the maximum length of a subject in bytes.
	maxSubject = 1024
)

// InContext returns the subject in its shortest form. An unqualified subject is placed in the given context.
func (s Subject) InContext(context string) Subject {
	own, name := s.split()
	if name != string(s) {
		context = own
	}
	if context == DefaultContext && !strings.HasPrefix(name, ":") || context == DefaultContext && name == string(s) {
		return Subject(name)
	}
	return Subject(":" + context + ":" + name)
}

func (s Subject) split() (context, name string) {
	if !strings.HasPrefix(string(s), ":.") && !strings.HasPrefix(string(s), ":*:") {
		return DefaultContext, string(s)
	}
	context, name, _ = strings.Cut(string(s[1:]), ":")
	return context, name
}

// Context returns the name of the context, which begins with a dot.
func (s Subject) Context() string {
	context, _ := s.split()
	return context
}

// Name returns the subject without its context.
func (s Subject) Name() string {
	_, name := s.split()
	return name
}

// Topic returns the topic whose ACLs apply to the subject. The result is "orders" for orders-key, orders-value and
// orders-shop.Order. A record name is recognized by its initial capital letter. For any other subject, the result is
// the name of the subject.
func (s Subject) Topic() string {
	name := s.Name()
	i := strings.LastIndexByte(name, '-')
	end := name[i+1:]
	record := end[strings.LastIndexByte(end, '.')+1:]
	if i > 0 && (end == "key" || end == "value" || strings.IndexFunc(record, unicode.IsUpper) == 0) {
		return name[:i]
	}
	return name
}

func (s Subject) hasPrefix(prefix Subject) bool {
	context, name := prefix.split()
	return (context == AnyContext || context == s.Context()) && strings.HasPrefix(s.Name(), name)
}

// covers reports whether the scope s includes the subject other: s is that subject, its schema context, or the global
// scope.
func (s Subject) covers(other Subject) bool {
	return s == other || s == global || s.Name() == "" && s.Context() == other.Context()
}

// scopes returns the places where the subject's settings are looked up, in order of precedence: the subject, its schema
// context, and the global scope.
func (s Subject) scopes() []Subject { return []Subject{s, Subject("").InContext(s.Context()), global} }

func (s Subject) check() error {
	name := s.Name()
	if len(s) > maxSubject ||
		strings.ContainsFunc(string(s), func(r rune) bool {
			return unicode.IsControl(r) || r == unicode.ReplacementChar
		}) ||
		s.Context() == AnyContext || name == "__GLOBAL" || name == "__EMPTY" || name == "*" ||
		name != "" && s.Context() == global.Context() {
		return Errorf(InvalidSubject, "The subject %.80q is not valid: use up to %d bytes without control "+
			"characters, and avoid the reserved names *, __GLOBAL and __EMPTY", s, maxSubject)
	}
	return nil
}
