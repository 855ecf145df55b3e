package arch

import (
	"regexp"
	"strings"
	"testing"
	"unicode"
)

var (
	// logCall matches a call of a logger and captures its message.
	logCall = regexp.MustCompile(`(?:[lL]og|[lL]ogger)\.(?:Info|Warn|Error|Debug)\(\s*"([^"]+)"`)
	// stringBreak matches the place where a long string literal continues on the next line.
	stringBreak = regexp.MustCompile(`"\s*\+\s*"`)
)

// A log message starts with a capital letter. It ends with a period only if it has several sentences.
func TestLogMessagesAreCapitalizedAndPunctuated(t *testing.T) {
	found := 0
	for _, file := range sourceFiles(t) {
		text := stringBreak.ReplaceAllString(readFile(t, file), "")
		for _, match := range logCall.FindAllStringSubmatch(text, -1) {
			found++
			message := match[1]
			hasSeveralSentences := strings.Contains(message, ". ") || strings.Contains(message, "? ")
			if first := rune(message[0]); unicode.IsLetter(first) && !unicode.IsUpper(first) {
				t.Errorf("%s: log message %q must start with a capital letter", file, message)
			}
			if strings.HasSuffix(message, ".") != hasSeveralSentences && !strings.HasSuffix(message, "?") {
				t.Errorf("%s: log message %q must end with a period if and only if it has several sentences",
					file, message)
			}
		}
	}
	if found < 50 {
		t.Errorf("found only %d log messages, want at least 50", found)
	}
}
