package metrics

import (
	"bufio"
	"io"
	"strconv"
	"strings"

	counts "moldau.dev/moldau/broker/internal/base/histogram"
)

// ContentType is the format that Exporter.Write writes.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// exposition writes samples in Prometheus's text format. All samples of a metric
// follow each other. It keeps no more than the samples of one metric, for its other
// names, however much it writes.
type exposition struct {
	w      *bufio.Writer
	line   []byte
	name   string
	labels []string
	again  []repetition // Of the metric under its other names.
}

// repetition is the samples of a metric under another name.
type repetition struct {
	alias
	text []byte
}

func newExposition(w io.Writer) *exposition {
	return &exposition{w: bufio.NewWriterSize(w, 32<<10), line: make([]byte, 0, 512)}
}

// flush returns the first error of all writes.
func (e *exposition) flush() error {
	e.end()
	return e.w.Flush()
}

// end ends a metric: what it is under its other names follows.
func (e *exposition) end() {
	for i := range e.again {
		_, _ = e.w.Write(e.again[i].text) // See flush.
	}
	e.again = e.again[:0]
}

// begin begins a metric: sample, samples and histogram are of it from now on.
func (e *exposition) begin(which id) { e.beginMetric(&metrics[which]) }

func (e *exposition) beginMetric(m *metric) {
	e.end()
	e.name, e.labels = m.Name(), m.Labels()
	e.line = appendHead(e.line[:0], e.name, m)
	_, _ = e.w.Write(e.line) // See flush.
	for _, a := range m.aliases() {
		e.again = append(e.again, repetition{a, appendHead(nil, a.name, m)})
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

// single writes a metric that has but one sample.
func (e *exposition) single(which id, value float64) {
	e.begin(which)
	e.sample(value)
}

// sample writes one sample. The values are those of the metric's labels in order;
// a sample without values has no labels.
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
	_, _ = e.w.Write(e.line) // See flush.
	for i := range e.again {
		a := &e.again[i]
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
