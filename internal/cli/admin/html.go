package admin

import (
	"html"
	"regexp"
	"strings"
)

// htmlTag matches the HTML tags that occur in Apache Kafka's documentation of configuration keys.
var htmlTag = regexp.MustCompile(`</?[a-zA-Z][^<>]*>`)

// plainText converts HTML documentation into one line of plain text.
func plainText(doc string) string {
	doc = strings.ReplaceAll(doc, "<li>", " - ")
	return strings.Join(strings.Fields(html.UnescapeString(htmlTag.ReplaceAllString(doc, ""))), " ")
}
