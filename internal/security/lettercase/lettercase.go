// Package lettercase converts the case of a user name as the principal mapping rules of Apache Kafka do.
package lettercase

import (
	"golang.org/x/text/cases"
	"golang.org/x/text/language"
)

// Apply converts a name to lower case if flag is "L", and to upper case if it is "U". It uses the full case mappings of
// Unicode, as Java does. The simple mappings of package strings would turn ADMİN into admin, which is another user.
func Apply(flag, name string) string {
	switch flag {
	case "L":
		return cases.Lower(language.Und).String(name)
	case "U":
		return cases.Upper(language.Und).String(name)
	}
	return name
}
