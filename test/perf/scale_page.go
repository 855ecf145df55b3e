package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/client/loadgen"
)

// scaleResults holds the newest results of one of the groups that run large clusters. Its exported members are used by
// the template of the scale page.
type scaleResults struct{ *runResults }

// Scale returns the newest run with a metric that begins with prefix, or nil if there is none.
func (p *pages) Scale(prefix string) *scaleResults {
	matches := func(m measurement) bool { return strings.HasPrefix(m.Metric, prefix) }
	for _, run := range slices.Backward(p.runs) {
		if slices.ContainsFunc(run.Measurements, matches) {
			return &scaleResults{run}
		}
	}
	return nil
}

// median returns the median of a metric, or NaN if it was not measured.
func (r *scaleResults) median(metric, broker string) float64 {
	values, _ := r.values(metric, broker)
	if len(values) == 0 {
		return math.NaN()
	}
	return loadgen.NewSpread(values).Median
}

// costTable formats a table with one row for each cost. value returns the value of a cost in a column.
func costTable(costs []scaleCost, columns []string, value func(cost string, column int) float64) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| Measure | Unit | %s |\n|---|---|%s\n",
		strings.Join(columns, " | "), strings.Repeat("--:|", len(columns)))
	for _, cost := range costs {
		fmt.Fprintf(&b, "| %s | %s |", cost.title, cost.unit)
		for column := range columns {
			text := "–"
			if v := value(cost.name, column); !math.IsNaN(v) {
				text = formatNumber(v)
			}
			fmt.Fprintf(&b, " %s |", text)
		}
		b.WriteString("\n")
	}
	return b.String()
}

// Comparison returns the table of the group scale.
func (r *scaleResults) Comparison() string {
	return costTable(scaleCosts, []string{"Now", "Commit 299bc633"}, func(cost string, column int) float64 {
		return r.median("scale-"+cost, []string{moldau, baseline}[column])
	})
}

// Clients returns the table of the group scale-clients.
func (r *scaleResults) Clients() string {
	return costTable(clientCosts, []string{"Result"}, func(cost string, _ int) float64 {
		return r.median("clients-"+cost, moldau)
	})
}

// growthSizes returns the numbers of brokers that the group scale-growth has measured, in ascending order.
func (p *pages) growthSizes() (sizes []int) {
	for _, run := range p.runs {
		for _, m := range run.Measurements {
			var brokers int
			if _, err := fmt.Sscanf(m.Metric, "growth-%d-", &brokers); err == nil {
				sizes = append(sizes, brokers)
			}
		}
	}
	slices.Sort(sizes)
	return slices.Compact(sizes)
}

// growthCost returns a cost from the newest run with the given number of brokers, or NaN if that run lacks it.
func (p *pages) growthCost(brokers int, cost string) float64 {
	return p.Scale(growthMetric(brokers, "")).median(growthMetric(brokers, cost), moldau)
}

// GrowthRuns returns the newest run of each size of the group scale-growth, without duplicates.
func (p *pages) GrowthRuns() (runs []*runResults) {
	for _, brokers := range p.growthSizes() {
		if run := p.Scale(growthMetric(brokers, "")).runResults; !slices.Contains(runs, run) {
			runs = append(runs, run)
		}
	}
	return runs
}

// Growth returns the table of the group scale-growth.
func (p *pages) Growth() string {
	sizes := p.growthSizes()
	var columns []string
	for _, brokers := range sizes {
		columns = append(columns, fmt.Sprint(brokers, " brokers"))
	}
	return costTable(scaleCosts, columns, func(cost string, column int) float64 {
		return p.growthCost(sizes[column], cost)
	})
}

// These constants are the layout of the growth chart. All but the first are in pixels.
const (
	panelsPerRow            = 3
	panelWidth, panelHeight = 290, 190
	plotLeft, plotTop       = 30, 46
	plotWidth, plotHeight   = 225, 110
)

// GrowthChart draws one panel for each cost, and returns the path of the chart relative to the documentation.
func (p *pages) GrowthChart() string {
	sizes := p.growthSizes()
	width, height := panelsPerRow*panelWidth, (len(scaleCosts)+panelsPerRow-1)/panelsPerRow*panelHeight
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="Helvetica, Arial, sans-serif" font-size="12" fill="#212529" text-anchor="middle">`+"\n",
		width, height)
	b.WriteString(`<rect width="100%" height="100%" rx="6" fill="#f8f9fa"/>` + "\n")
	for i, cost := range scaleCosts {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%panelsPerRow*panelWidth, i/panelsPerRow*panelHeight)
		fmt.Fprintf(&b, `<text x="%d" y="20" font-weight="bold">%s (%s)</text>`+"\n",
			panelWidth/2, html.EscapeString(cost.title), cost.unit)
		var brokers, values []float64
		for _, size := range sizes {
			if v := p.growthCost(size, cost.name); v > 0 {
				brokers, values = append(brokers, float64(size)), append(values, v)
			}
		}
		if len(values) > 1 {
			drawPanel(&b, brokers, values)
		}
		b.WriteString("</g>\n")
	}
	b.WriteString("</svg>\n")
	const file = "images/scale-growth.svg"
	p.files["docs/"+file] = b.String()
	return file
}

// drawPanel plots values over ascending sizes, on logarithmic axes. A dashed line shows proportional growth.
func drawPanel(b *strings.Builder, sizes, values []float64) {
	first, last := sizes[0], sizes[len(sizes)-1]
	proportional := values[0] * last / first
	low, high := slices.Min(values), max(slices.Max(values), proportional)
	x := func(size float64) float64 { return plotLeft + plotWidth*math.Log(size/first)/math.Log(last/first) }
	y := func(v float64) float64 { return plotTop + plotHeight*math.Log(high/v)/math.Log(high/low) }
	line := func(x1, v1, x2, v2 float64, style string) {
		fmt.Fprintf(b, `<line x1="%.0f" y1="%.0f" x2="%.0f" y2="%.0f" %s/>`+"\n", x(x1), y(v1), x(x2), y(v2), style)
	}
	line(first, values[0], last, proportional, `stroke="`+kafkaColor+`" stroke-dasharray="4"`)
	for i, size := range sizes {
		if i > 0 {
			line(sizes[i-1], values[i-1], size, values[i], `stroke="`+moldauColor+`" stroke-width="2"`)
		}
		fmt.Fprintf(b, `<circle cx="%.0f" cy="%.0f" r="3" fill="%s"/>`+"\n", x(size), y(values[i]), moldauColor)
		fmt.Fprintf(b, `<text x="%.0f" y="%.0f">%s</text>`+"\n", x(size), y(values[i])-8, formatNumber(values[i]))
		fmt.Fprintf(b, `<text x="%.0f" y="%d" fill="#6c757d">%.0f</text>`+"\n", x(size), plotTop+plotHeight+18, size)
	}
}
