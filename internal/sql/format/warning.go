package format

import (
	"fmt"
	"sync/atomic"
)

// Warning is a sentence about data that the columns of a source do not hold as its records do. A Decoder warns about
// each record whose fields match none of the columns, until one record does. Of the other cases, it reports the first.
type Warning string

// Error lets a warning be reported together with the errors of rows.
func (w Warning) Error() string { return string(w) }

// These are the formats of warnings. Their arguments are the topic, and the name of a field or a table.
const (
	undeclaredWarning = "Records of %s have fields that their JSON Schema does not declare, such as %.200q. SQL " +
		"leaves them out. To read them, add them to the schema."
	cutWarning = "Records of %s have more digits in %.200s than its type holds, so SQL cuts them off. To keep them, " +
		"declare a number as DECIMAL or DOUBLE, and a time as STRING."
	uuidWarning = "Records of %s have UUIDs with capital letters in %.200s, which SQL compares as text. To ignore " +
		"the case, use LOWER."
	envelopeKeyWarning = "The keys of %s contain a schema of Kafka Connect, so the column %.200s has JSON text " +
		"instead of the key. Set KEY_FORMAT='JSON'."
)

// firstWarning holds the first warning of the codecs of one Decoder. It is safe for concurrent use.
type firstWarning struct {
	topic   string
	warning atomic.Pointer[Warning]
	isTaken atomic.Bool
}

// isWanted reports whether add would have an effect. w may be nil.
func (w *firstWarning) isWanted() bool { return w != nil && w.warning.Load() == nil }

// add keeps a warning about a field, unless there is an earlier one. w may be nil.
func (w *firstWarning) add(format, field string) {
	if w.isWanted() {
		w.warning.CompareAndSwap(nil, new(Warning(fmt.Sprintf(format, w.topic, field))))
	}
}

// take returns the warning once, and otherwise "".
func (w *firstWarning) take() Warning {
	if warning := w.warning.Load(); warning != nil && !w.isTaken.Load() && !w.isTaken.Swap(true) {
		return *warning
	}
	return ""
}
