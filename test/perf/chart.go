package main

import (
	"fmt"
	"html"
	"strings"
)

// These constants are the dimensions of a chart in pixels.
const (
	chartWidth  = 760
	legendSpace = 44
	rowHeight   = 44
	barHeight   = 15
	barLeft     = 300
	longestBar  = 340
)

// The colors have enough contrast on the chart's own background, which is light in every theme.
const (
	moldauColor = "#0b7285"
	kafkaColor  = "#adb5bd"
)

// chart returns an SVG bar chart with one pair of bars for each outcome. The outcomes must have the same unit, because
// all bars share one linear scale that starts at zero.
func chart(all []outcome) string {
	largest := 0.0
	for _, o := range all {
		largest = max(largest, o.ours.Median, o.theirs.Median)
	}
	better := "Lower is better."
	if all[0].row.higherIsBetter() {
		better = "Higher is better."
	}

	var b strings.Builder
	text := func(x, y float64, anchor, content string) {
		fmt.Fprintf(&b, `<text x="%.0f" y="%.0f" text-anchor="%s">%s</text>`+"\n", x, y, anchor,
			html.EscapeString(content))
	}
	bar := func(x, y, width float64, color, label string) {
		fmt.Fprintf(&b, `<rect x="%.0f" y="%.0f" width="%.1f" height="%d" fill="%s"/>`+"\n", x, y, max(width, 1),
			barHeight, color)
		text(x+width+6, y+12, "start", label)
	}

	height := legendSpace + rowHeight*len(all)
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#212529">`+"\n", chartWidth, height)
	b.WriteString(`<rect width="100%" height="100%" rx="6" fill="#f8f9fa"/>` + "\n")
	bar(barLeft, 14, barHeight, moldauColor, "Moldau")
	bar(barLeft+90, 14, barHeight, kafkaColor, "Apache Kafka")
	text(chartWidth-16, 26, "end", better)
	for i, o := range all {
		y := float64(legendSpace + rowHeight*i)
		text(barLeft-12, y+20, "end", o.row.title)
		bar(barLeft, y, longestBar*o.ours.Median/largest, moldauColor, o.withUnit(o.ours.Median))
		bar(barLeft, y+barHeight+2, longestBar*o.theirs.Median/largest, kafkaColor, o.withUnit(o.theirs.Median))
	}
	b.WriteString("</svg>\n")
	return b.String()
}

// withUnit formats a value of the outcome's row together with its unit.
func (o outcome) withUnit(value float64) string { return formatNumber(value) + " " + o.row.unit }
