package sasl

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"

	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/security/lettercase"
)

func readKeytab(file string, readFile func(string) ([]byte, error)) (*keytab.Keytab, error) {
	data, err := readFile(strings.TrimPrefix(file, "file:"))
	if err != nil {
		return nil, fmt.Errorf("keyTab: %w", err)
	}
	keys := keytab.New()
	if catchPanic(func() error { return keys.Unmarshal(data) }) != nil {
		// Discard gokrb5's error because it quotes the keys.
		return nil, fmt.Errorf("%s is not a keytab: create one with the ktadd command of kadmin", file)
	}
	return keys, nil
}

func readKrb5Conf(file string) (conf *krbconfig.Config, err error) {
	text, err := readWithIncludes(file, 4)
	if err == nil {
		err = catchPanic(func() (err error) {
			conf, err = krbconfig.NewFromString(text)
			return err
		})
	}
	if err != nil && !errors.As(err, new(krbconfig.UnsupportedDirective)) {
		return nil, fmt.Errorf("moldau.sasl.kerberos.conf=%s: %w", file, err)
	}
	return conf, nil
}

// readWithIncludes returns the text of a krb5.conf with includes resolved up to the given depth. It merges sections of
// the same name, as gokrb5 requires.
func readWithIncludes(file string, depth int) (string, error) {
	sections := map[string]string{}
	if err := readSections(file, depth, sections); err != nil {
		return "", err
	}
	var text string
	for _, name := range []string{"[libdefaults]", "[realms]", "[domain_realm]"} {
		if sections[name] != "" {
			text += name + "\n" + sections[name]
		}
	}
	return text, nil
}

func readSections(file string, depth int, sections map[string]string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	section := ""
	for line := range strings.Lines(string(text)) {
		switch words := strings.Fields(line); {
		case len(words) == 0, strings.ContainsAny(words[0][:1], "#;"):
		case strings.HasPrefix(words[0], "dns_canonicalize_hostname"):
			// Skip dns_canonicalize_hostname. This package never canonicalizes host names, and gokrb5 rejects some
			// valid values of the setting.
		case words[0][0] == '[':
			section = words[0]
		case len(words) == 2 && words[0] == "include" && depth > 0:
			err = errors.Join(err, readSections(words[1], depth-1, sections))
		case len(words) == 2 && words[0] == "includedir" && depth > 0:
			files, readErr := os.ReadDir(words[1])
			err = errors.Join(err, readErr)
			for _, f := range files {
				if !f.IsDir() && (!strings.ContainsAny(f.Name(), ".~#") || strings.HasSuffix(f.Name(), ".conf")) {
					err = errors.Join(err, readSections(filepath.Join(words[1], f.Name()), depth-1, sections))
				}
			}
		default:
			sections[section] += strings.TrimSpace(line) + "\n"
		}
	}
	return err
}

// nameRule is one rule of sasl.kerberos.principal.to.local.rules:
//
//	RULE:[components:format](match)s/from/to/g/L
//
// The zero value is the rule DEFAULT.
type nameRule struct {
	components  int
	format      string
	match, from *regexp.Regexp
	to          string
	replaceAll  bool
	letterCase  string // letterCase is "L" for lower case, "U" for upper case, or empty.
}

func parseNameRules(texts []string) ([]nameRule, error) {
	form := regexp.MustCompile(`^RULE:\[([1-9]):([^\]]*)](?:\(([^)]*)\))?(s/([^/]*)/([^/]*)/(g)?)?/?([LU])?$`)
	rules := make([]nameRule, len(texts))
	for i, text := range texts {
		if text == "DEFAULT" {
			continue
		}
		m := form.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("%q is neither DEFAULT nor of the form RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//", text)
		}
		r := nameRule{
			components: int(m[1][0] - '0'),
			format:     m[2],
			to:         goReplacement(m[6]),
			replaceAll: m[7] != "",
			letterCase: m[8],
		}
		var err error
		if m[3] != "" {
			r.match, err = saferegexp.CompileJavaFullMatch(m[3])
		}
		if m[4] != "" && err == nil {
			if m[5], err = saferegexp.ToRE2(m[5]); err == nil {
				r.from, err = regexp.Compile(m[5])
			}
		}
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		rules[i] = r
	}
	return rules, nil
}

// goReplacement converts a regexp replacement string from Java to Go syntax. In Java, $1x means group 1 followed by x,
// and a backslash escapes the next character.
func goReplacement(java string) string {
	return regexp.MustCompile(`\\.|\$\d`).ReplaceAllStringFunc(java, func(s string) string {
		if s[0] == '$' {
			return "${" + s[1:] + "}"
		}
		return strings.ReplaceAll(s[1:], "$", "$$")
	})
}

// localName maps a Kerberos principal to a user name with the first matching rule. It reports whether the result is a
// valid name.
func localName(rules []nameRule, components []string, realm, defaultRealm string) (string, bool) {
	if len(components) == 0 || len(components) > 2 || strings.ContainsAny(strings.Join(components, ""), "/@") {
		return "", false
	}
	for _, r := range rules {
		if r.components == 0 && realm == defaultRealm {
			return components[0], components[0] != ""
		}
		if name, applies := r.apply(components, realm); applies {
			return name, name != "" && !strings.ContainsAny(name, "/@")
		}
	}
	return "", false
}

func (r *nameRule) apply(components []string, realm string) (string, bool) {
	parameters := []string{"$0", realm}
	for i, c := range components {
		parameters = append(parameters, "$"+strconv.Itoa(i+1), c)
	}
	name := strings.NewReplacer(parameters...).Replace(r.format)
	switch {
	case len(components) != r.components, r.match != nil && !r.match.MatchString(name):
		return "", false
	case r.replaceAll:
		name = r.from.ReplaceAllString(name, r.to)
	case r.from != nil:
		if at := r.from.FindStringSubmatchIndex(name); at != nil {
			name = name[:at[0]] + string(r.from.ExpandString(nil, r.to, name, at)) + name[at[1]:]
		}
	}
	return lettercase.Apply(r.letterCase, name), true
}
