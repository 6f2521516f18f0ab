package main

import (
	"fmt"
	"html"
	"slices"
	"strconv"
	"strings"
)

// cell locates a figure on the page of results.
type cell struct{ section, row, subject, column string }

// comparison is a pair of bars.
type comparison struct {
	label             string
	witnessd, patroni cell
}

func listComparisons() []comparison {
	pools := func(label, row string) comparison {
		return comparison{label, cell{"apps", row, "", "VIP, default"}, cell{"apps", row, "", "tuned Patroni"}}
	}
	host := func(label, section, row, column string) comparison {
		return comparison{label, cell{section, row, "witnessd, PostgreSQL", column}, cell{section, row, "Patroni", column}}
	}
	return []comparison{
		pools("Switchover", "switchover"), pools("Database crashes", "crash"), pools("Host loses power", "lost host ("),
		host("Host is overloaded", "busy-host", "400 sessions", "longest pause"),
		host("Disk slows to 10 IOPS", "sick-disk", "10 IOPS", "half the throughput"),
		host("Disk hangs", "sick-disk", "hung", "half the throughput"),
	}
}

// read returns the cell's text up to its first comma. Rows, subjects and columns are matched by their beginnings.
func (c cell) read(page string) (string, error) {
	_, table, _ := cutSection(page, c.section)
	column := -1
	for line := range strings.Lines(table) {
		cells := strings.Split(strings.TrimSuffix(strings.TrimPrefix(line, "| "), " |\n"), " | ")
		if column < 0 {
			column = slices.IndexFunc(cells, func(title string) bool { return strings.HasPrefix(title, c.column) })
		} else if column < len(cells) && strings.HasPrefix(cells[0], c.row) && strings.HasPrefix(cells[1], c.subject) {
			text, _, _ := strings.Cut(cells[column], ",")
			return text, nil
		}
	}
	return "", fmt.Errorf("%s has no figure %+v for the chart", summaryPath, c)
}

// The chart's measures are in pixels.
const (
	chartWidth, barsLeft, barsTop = 760, 170, 62
	barHeight, groupHeight        = 15, 42
	pixelsPerSecond               = 14
	// maxSeconds is the length of the bar of clients that did not recover.
	maxSeconds                  = 32
	witnessdColor, patroniColor = "#2454d6", "#9aa3ae"
)

// drawChart returns the README's comparison with Patroni as SVG.
func drawChart(page string) (string, error) {
	comparisons := listComparisons()
	var svg strings.Builder
	height := barsTop + len(comparisons)*groupHeight
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" `+
		`font-size="13" fill="#1b1f24">`+"\n"+`<!-- written by: make results -->`+"\n"+
		`<rect width="100%%" height="100%%" fill="white"/>`+"\n"+
		`<text x="12" y="22" font-size="15" font-weight="bold">Seconds until PostgreSQL's clients can work again</text>`+"\n",
		chartWidth, height)
	drawBar(&svg, barsLeft, 34, barHeight, witnessdColor, "witnessd")
	drawBar(&svg, barsLeft+110, 34, barHeight, patroniColor, "Patroni with its lowest documented timeouts")
	for i, c := range comparisons {
		y := barsTop + i*groupHeight
		fmt.Fprintf(&svg, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n", barsLeft-10, y+barHeight+5, c.label)
		for j, figure := range []cell{c.witnessd, c.patroni} {
			text, err := figure.read(page)
			if err != nil {
				return "", err
			}
			seconds, err := strconv.ParseFloat(strings.TrimSuffix(text, " s"), 64)
			if err != nil {
				seconds = maxSeconds
			}
			drawBar(&svg, barsLeft, y+j*(barHeight+1), max(1, int(min(seconds, maxSeconds)*pixelsPerSecond)),
				[]string{witnessdColor, patroniColor}[j], text)
		}
	}
	return svg.String() + "</svg>\n", nil
}

func drawBar(svg *strings.Builder, x, y, width int, color, text string) {
	fmt.Fprintf(svg, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/><text x="%d" y="%d">%s</text>`+"\n",
		x, y, width, barHeight, color, x+width+6, y+barHeight-3, html.EscapeString(text))
}
