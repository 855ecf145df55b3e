package metrics

import (
	"bufio"
	"io"
	"strconv"
	"strings"

	counts "moldau.dev/moldau/broker/internal/base/histogram"
)

// ContentType is the media type of the output of Exporter.Write.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// exposition writes samples in the Prometheus text format, which requires all samples of a metric to be consecutive.
// Samples are written directly. Only their copies under the current metric's aliases are buffered, so memory use does
// not grow with the output.
type exposition struct {
	w      *bufio.Writer
	line   []byte
	name   string
	labels []string
	// aliases buffers the samples of the current metric for each alternative name under which it is also exported.
	aliases []aliasBuffer
}

// aliasBuffer holds the samples of a metric under one alias.
type aliasBuffer struct {
	alias
	text []byte
}

func newExposition(w io.Writer) *exposition {
	return &exposition{w: bufio.NewWriterSize(w, 32<<10), line: make([]byte, 0, 512)}
}

// flush completes the output and returns the first error from any write.
func (e *exposition) flush() error {
	e.end()
	return e.w.Flush()
}

// end finishes the current metric. If the metric is also exported under alternative names, end writes the samples for
// those names.
func (e *exposition) end() {
	for i := range e.aliases {
		_, _ = e.w.Write(e.aliases[i].text) // The error is ignored here, because flush returns the first write error.
	}
	e.aliases = e.aliases[:0]
}

// begin starts a metric. Subsequent calls to sample and histogram belong to it.
func (e *exposition) begin(which id) { e.beginMetric(&metrics[which]) }

func (e *exposition) beginMetric(m *metric) {
	e.end()
	e.name = m.Name()
	e.labels = m.Labels()
	e.line = appendHead(e.line[:0], e.name, m)
	_, _ = e.w.Write(e.line) // The error is ignored here, because flush returns the first write error.
	for _, a := range m.aliases() {
		e.aliases = append(e.aliases, aliasBuffer{a, appendHead(nil, a.name, m)})
	}
}

func appendHead(b []byte, name string, m *metric) []byte {
	b = append(append(append(b, "# HELP "...), name...), ' ')
	b = append(b, helpEscaper.Replace(m.help)...)
	b = append(append(b, "\n# TYPE "...), name...)
	return append(append(append(b, ' '), m.kind...), '\n')
}

var (
	helpEscaper  = strings.NewReplacer(`\`, `\\`, "\n", `\n`)
	labelEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)
)

// writeSingle writes a metric that has exactly one sample and no labels.
func (e *exposition) writeSingle(which id, value float64) {
	e.begin(which)
	e.sample(value)
}

// sample writes one sample of the current metric. values holds the label values in the order of the metric's labels.
// Without values, the sample has no labels.
func (e *exposition) sample(value float64, values ...string) {
	e.write("", values, "", value)
}

// histogram writes the samples of one histogram.
func (e *exposition) histogram(s *counts.Snapshot, values ...string) {
	for _, b := range s.Buckets {
		e.write("_bucket", values, strconv.FormatFloat(b.UpperBound, 'g', -1, 64), float64(b.Count))
	}
	e.write("_bucket", values, "+Inf", float64(s.Count))
	e.write("_sum", values, "", s.Sum)
	e.write("_count", values, "", float64(s.Count))
}

func (e *exposition) write(suffix string, values []string, le string, value float64) {
	e.line = appendSample(e.line[:0], e.name, suffix, e.labels, values, le, value)
	_, _ = e.w.Write(e.line) // The error is ignored here, because flush returns the first write error.
	for i := range e.aliases {
		a := &e.aliases[i]
		a.text = appendSample(a.text, a.name, suffix, a.labels, values, le, value)
	}
}

func appendSample(b []byte, name, suffix string, labels, values []string, le string, value float64) []byte {
	b = append(append(b, name...), suffix...)
	separator := byte('{')
	for i, v := range values {
		b = append(append(append(b, separator), labels[i]...), `="`...)
		b = appendLabel(b, v)
		b = append(b, '"')
		separator = ','
	}
	if le != "" {
		b = append(append(append(append(b, separator), `le="`...), le...), '"')
		separator = ','
	}
	if separator == ',' {
		b = append(b, '}')
	}
	b = append(b, ' ')
	if n := int64(value); float64(n) == value {
		b = strconv.AppendInt(b, n, 10)
	} else {
		b = strconv.AppendFloat(b, value, 'g', -1, 64)
	}
	return append(b, '\n')
}

func appendLabel(b []byte, v string) []byte {
	if strings.ContainsAny(v, "\\\n\"") {
		v = labelEscaper.Replace(v)
	}
	return append(b, strings.ToValidUTF8(v, "�")...)
}
