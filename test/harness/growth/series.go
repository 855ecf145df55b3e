package growth

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Series holds the measurements of one quantity, oldest first.
type Series struct {
	Name   string
	Points []Point
}

// Point is one measurement. At is the time since the start of the test.
type Point struct {
	At    time.Duration
	Value float64
}

// Add appends a measurement. It ignores a negative value, which means that the quantity was unavailable.
func (s *Series) Add(at time.Duration, value float64) {
	if value >= 0 {
		s.Points = append(s.Points, Point{at, value})
	}
}

// between returns the sorted values in [begin, end).
func (s *Series) between(begin, end time.Duration) (values []float64) {
	for _, p := range s.Points {
		if begin <= p.At && p.At < end {
			values = append(values, p.Value)
		}
	}
	slices.Sort(values)
	return values
}

// Trend describes how a Series has changed within a period.
type Trend struct {
	Name string
	// IsMeasured is false if the second quarter of the period has no measurement, or the last one has fewer than half
	// as many: a leak can make the measurement itself fail. The fields below are then zero.
	IsMeasured bool
	// Early is the median of the second quarter. LateLow, Late and LateHigh are the 10th percentile, the median and the
	// maximum of the last quarter.
	Early, LateLow, Late, LateHigh float64
	// PerHour is the change of the median in one hour.
	PerHour   float64
	Tolerance float64
}

// Trend describes the series in [begin, end). The tolerance is the growth that does not count, in the series' unit.
func (s *Series) Trend(begin, end time.Duration, tolerance float64) Trend {
	quarter := (end - begin) / 4
	early, late := s.between(begin+quarter, begin+2*quarter), s.between(end-quarter, end)
	if len(early) == 0 || 2*len(late) < len(early) {
		return Trend{Name: s.Name}
	}
	t := Trend{
		Name: s.Name, IsMeasured: true, Tolerance: tolerance,
		Early: early[len(early)/2], LateLow: late[len(late)/10], Late: late[len(late)/2], LateHigh: late[len(late)-1],
	}
	t.PerHour = (t.Late - t.Early) / (2 * quarter).Hours()
	return t
}

// Grows reports whether the low values of the last quarter exceed the median of the second by more than the tolerance.
//
// The first quarter is the warm-up. A sawtooth passes if each quarter has a whole cycle, because it keeps returning
// below its median. A steady leak fails once it has added the tolerance within 40% of the period, plus 40% of the
// height of any sawtooth that hides it. Nothing depends on the level of the series, so a large process cannot hide a
// leak, and a longer period finds a smaller one.
func (t Trend) Grows() bool { return t.LateLow > t.Early+t.Tolerance }

// String describes the change.
func (t Trend) String() string {
	return fmt.Sprintf("%s: %.4g in the second quarter, %.4g in the last", t.Name, t.Early, t.Late)
}

// Result returns the verdict for a report. isConclusive says whether the run was long enough for the warm-up to end.
func (t Trend) Result(isConclusive bool) string {
	switch {
	case !t.IsMeasured:
		return "not measured"
	case !isConclusive:
		return "run too short"
	case t.Grows():
		return "**grows**"
	}
	return "stable"
}

// Table formats trends as Markdown. result returns the text of the last column.
func Table(trends []Trend, result func(Trend) string) string {
	var b strings.Builder
	b.WriteString("| | Second quarter: median | Last quarter: low | Median | Maximum | Change per hour | Tolerance " +
		"| Result |\n|---|--:|--:|--:|--:|--:|--:|---|\n")
	for _, t := range trends {
		fmt.Fprintf(&b, "| %s | %.4g | %.4g | %.4g | %.4g | %+.3g | %g | %s |\n",
			t.Name, t.Early, t.LateLow, t.Late, t.LateHigh, t.PerHour, t.Tolerance, result(t))
	}
	return b.String()
}
