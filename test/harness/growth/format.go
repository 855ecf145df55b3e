package growth

import (
	"fmt"
	"html"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// CSV returns one column for each series, and one row for each time at which any of them was measured. The names must
// not contain commas.
func CSV(all []*Series) string {
	header, rows := []string{"seconds"}, map[time.Duration][]string{}
	for i, s := range all {
		header = append(header, s.Name)
		for _, p := range s.Points {
			if rows[p.At] == nil {
				rows[p.At] = make([]string, len(all))
			}
			rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.4g", p.Value), 64)
			rows[p.At][i] = strconv.FormatFloat(rounded, 'f', -1, 64)
		}
	}
	var b strings.Builder
	b.WriteString(strings.Join(header, ",") + "\n")
	for _, at := range slices.Sorted(maps.Keys(rows)) {
		fmt.Fprintf(&b, "%.0f,%s\n", at.Seconds(), strings.Join(rows[at], ","))
	}
	return b.String()
}

// Panel is one part of a chart. Its series share a scale, which starts at 0.
type Panel struct {
	Title  string
	Series []*Series
}

// These sizes are in pixels.
const (
	plotLeft, plotWidth, minPlotHeight = 60, 720, 110
	legendWidth, lineHeight            = 600, 13
	titleHeight                        = 36
)

var colors = []string{
	"#1f77b4", "#d62728", "#2ca02c", "#ff7f0e", "#9467bd", "#8c564b", "#e377c2", "#7f7f7f", "#bcbd22", "#17becf",
	"#000000", "#393b79", "#637939", "#ad494a",
}

// Chart returns an SVG image with the panels below each other. It shows the times up to end, and draws a gray line at
// each of the marks.
func Chart(panels []Panel, end time.Duration, marks []time.Duration) string {
	var body strings.Builder
	bottom := 0
	for _, p := range panels {
		bottom = p.draw(&body, bottom+titleHeight, max(end, 1), marks)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" `+
		`font-size="11">
<rect width="100%%" height="100%%" fill="white"/>
%s<text x="%d" y="%d" text-anchor="end">%.0f minutes</text>
</svg>
`, plotLeft+plotWidth+legendWidth, bottom+titleHeight, &body, plotLeft+plotWidth, bottom+lineHeight, end.Minutes())
}

// draw writes the panel from top downwards, and returns the position of its lower edge.
func (p Panel) draw(b *strings.Builder, top int, end time.Duration, marks []time.Duration) (bottom int) {
	height, highest := max(minPlotHeight, lineHeight*len(p.Series)), 0.001
	for _, s := range p.Series {
		for _, point := range s.Points {
			highest = max(highest, point.Value)
		}
	}
	bottom = top + height
	x := func(at time.Duration) float64 { return plotLeft + plotWidth*at.Seconds()/end.Seconds() }
	text := func(x, y int, attribute, content string) {
		fmt.Fprintf(b, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, attribute, html.EscapeString(content))
	}
	fmt.Fprintf(b, `<rect x="%d" y="%d" width="%d" height="%d" fill="none" stroke="#999"/>`+"\n",
		plotLeft, top, plotWidth, height)
	text(plotLeft, top-6, `font-weight="bold"`, p.Title)
	text(plotLeft-4, top+10, `text-anchor="end"`, fmt.Sprintf("%.4g", highest))
	text(plotLeft-4, bottom, `text-anchor="end"`, "0")
	for _, at := range marks {
		fmt.Fprintf(b, `<path d="M%.1f %dV%d" stroke="#ccc"/>`+"\n", x(at), top, bottom)
	}
	for i, s := range p.Series {
		color := colors[i%len(colors)]
		b.WriteString(`<polyline points="`)
		for _, point := range s.Points {
			fmt.Fprintf(b, "%.0f,%.0f ", x(point.At), float64(bottom)-float64(height)*point.Value/highest)
		}
		fmt.Fprintf(b, `" fill="none" stroke="%s"/>`+"\n", color)
		text(plotLeft+plotWidth+8, top+10+i*lineHeight, `fill="`+color+`"`, s.Name)
	}
	return bottom
}
