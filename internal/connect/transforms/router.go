package transforms

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/schema/javatime"
)

func routerPlugins() []connect.Plugin {
	return []connect.Plugin{
		{
			Class: kafkaPackage + "RegexRouter", Doc: "Changes the topic with a regular expression.",
			Settings: []connect.Setting{
				{Name: "regex", Required: true, Doc: "A regular expression that must match the whole topic."},
				{Name: "replacement", Required: true, Doc: "The new topic. $1 and ${name} refer to groups."},
			},
			NewTransform: newRegexRouter,
		},
		{
			Class: kafkaPackage + "TimestampRouter", Doc: "Adds the record's timestamp to its topic.",
			Settings: []connect.Setting{
				{Name: "topic.format", Default: "${topic}-${timestamp}", Doc: "The template of the new topic."},
				{Name: "timestamp.format", Default: "yyyyMMdd", Doc: "The SimpleDateFormat pattern, in UTC."},
			},
			NewTransform: newTimestampRouter,
		},
	}
}

func newRegexRouter(config *connect.Config) (connect.Transform, error) {
	w, err := newRewriter(config, "regex", "replacement")
	return func(r *connect.Record) (bool, error) {
		r.Topic, _ = w.rewrite(r.Topic)
		return true, nil
	}, err
}

func newTimestampRouter(config *connect.Config) (connect.Transform, error) {
	format, err := javatime.Compile(javatime.SimpleDateFormat, config.String("timestamp.format"))
	if err != nil {
		return nil, connect.Invalidf("timestamp.format", "%w", err)
	}
	template := config.String("topic.format")
	return func(r *connect.Record) (bool, error) {
		if r.Timestamp.IsZero() {
			return false, errors.New(
				"the record has no timestamp. Most sources set none, so use TimestampRouter in a sink",
			)
		}
		withTopic := strings.ReplaceAll(template, "${topic}", r.Topic)
		r.Topic = strings.ReplaceAll(withTopic, "${timestamp}", format.Format(r.Timestamp.UTC()))
		return true, nil
	}, nil
}

// rewriter changes the names that a regular expression matches completely.
type rewriter struct {
	whole, first *regexp.Regexp
	// template has the syntax of Regexp.Expand.
	template string
	results  memo.Cache[string, rewritten]
}

type rewritten struct {
	name    string
	matches bool
}

func newRewriter(config *connect.Config, regexKey, replacementKey string) (_ *rewriter, err error) {
	w := &rewriter{}
	expression, err := saferegexp.ToRE2(config.String(regexKey))
	if err == nil {
		w.first, err = regexp.Compile(expression)
	}
	if err == nil {
		w.whole, err = saferegexp.CompileJavaFullMatch(config.String(regexKey))
	}
	if err != nil {
		return nil, connect.Invalidf(regexKey, "%w", err)
	}
	if w.template, err = translateReplacement(config.String(replacementKey), w.first); err != nil {
		return nil, connect.Invalidf(replacementKey, "%w", err)
	}
	return w, nil
}

// rewrite returns the new name, or the old one and false. Like Kafka, it tests the whole name, but then replaces only
// the first match, which can be shorter.
func (w *rewriter) rewrite(name string) (string, bool) {
	result, ok := w.results.Get(name)
	if !ok {
		result = (rewritten{name, w.whole.MatchString(name)})
		if result.matches {
			match := w.first.FindStringSubmatchIndex(name)
			result.name = string(w.first.ExpandString(nil, w.template, name, match)) + name[match[1]:]
		}
		w.results.Put(name, result, len(name)+len(result.name))
	}
	return result.name, result.matches
}

// translateReplacement converts the replacement of Java's Matcher.replaceFirst to a template for Regexp.Expand.
func translateReplacement(replacement string, pattern *regexp.Regexp) (string, error) {
	var template strings.Builder
	for rest := replacement; rest != ""; {
		if reference, ok := strings.CutPrefix(rest, "$"); ok {
			var group int
			group, rest = cutGroup(reference, pattern)
			if group < 0 {
				return "", fmt.Errorf("$%s does not refer to a group of the regular expression", reference)
			}
			fmt.Fprintf(&template, "${%d}", group)
			continue
		}
		rest = strings.TrimPrefix(rest, `\`)
		if rest == "" {
			return "", errors.New("the value ends with a backslash")
		}
		template.WriteString(strings.ReplaceAll(rest[:1], "$", "$$"))
		rest = rest[1:]
	}
	return template.String(), nil
}

// cutGroup removes {name}, or the longest number that is a group of the pattern. The group is -1 if there is neither.
func cutGroup(text string, pattern *regexp.Regexp) (group int, rest string) {
	if name, rest, ok := strings.Cut(text, "}"); ok && strings.HasPrefix(name, "{") {
		return pattern.SubexpIndex(name[1:]), rest
	}
	for group = -1; text != "" && text[0]-'0' < 10; text = text[1:] {
		longer := max(group, 0)*10 + int(text[0]-'0')
		if longer > pattern.NumSubexp() {
			break
		}
		group = longer
	}
	return group, text
}
