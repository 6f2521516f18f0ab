// Package table lays out text in columns that fit a screen. It first narrows flexible columns, then drops
// optional ones with a note, and truncates names last. Output to a pipe or file is only wrapped, because its
// reader cannot widen the screen and try again.
package table

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Style is the emphasis or color of a text.
type Style int

// The styles. Output must be just as clear without them.
const (
	Plain Style = iota
	Strong
	Faint
	Good
	Warn
	Bad
)

// Screen describes the output device.
type Screen struct {
	Width int // in characters; 0 is no limit
	Color bool
	Paper bool // a pipe or a file: nothing is left out or cut, so a line may become longer than the width
}

// Paint returns the text in a style, if the screen has colors.
func (s Screen) Paint(text string, style Style) string {
	if !s.Color || text == "" {
		return text
	}
	codes := map[Style]string{Strong: "1", Faint: "2", Good: "32", Warn: "33", Bad: "1;31"}
	if code, ok := codes[style]; ok {
		return "\x1b[" + code + "m" + text + "\x1b[0m"
	}
	return text
}

// Cell is one field of a table.
type Cell struct {
	Text  string
	Mark  string // a suffix that is never truncated
	Style Style
}

func (c Cell) width() int { return utf8.RuneCountInString(c.Text) + utf8.RuneCountInString(c.Mark) }

// Column describes a column and how it may shrink.
type Column struct {
	Title string
	Right bool // align right
	Min   int  // above 0: may be narrowed to this many characters
	Good  int  // above Min: narrowed below this only when no column can be left out any more
	Wrap  bool // wrap long text instead of truncating it with "…"
	Drop  int  // above 0: may be left out, the highest first
}

// Table holds columns and rows. The header line is omitted if no column has a title.
type Table struct {
	Columns []Column
	Rows    [][]Cell
	Below   []string // optional text to print below each row
}

const (
	gap   = 2       // spaces between columns
	below = "     " // indents the text below a row
)

// Render lays out the table to fit the screen as far as possible.
func (t Table) Render(s Screen) string {
	t = t.Clean()
	hidden := []string(nil)
	widths := t.fitWidths(s, Column.preferredWidth)
	for s.Width > 0 && totalWidth(widths) > s.Width {
		i := t.nextToDrop()
		if i < 0 || s.Paper {
			widths = t.fitWidths(s, Column.minWidth)
			break
		}
		hidden = append(hidden, t.Columns[i].Title)
		t = t.withoutColumn(i)
		widths = t.fitWidths(s, Column.preferredWidth)
	}
	var b strings.Builder
	if t.hasTitles() {
		titles := make([]Cell, len(t.Columns))
		for i, c := range t.Columns {
			titles[i] = Cell{Text: c.Title, Style: Strong}
		}
		t.writeRow(&b, s, widths, titles)
	}
	for i, row := range t.Rows {
		t.writeRow(&b, s, widths, row)
		if i < len(t.Below) && t.Below[i] != "" {
			b.WriteString(below + Wrap(t.Below[i], s.Width, below) + "\n")
		}
	}
	if len(hidden) > 0 {
		b.WriteString(s.Paint("(too narrow for: "+strings.Join(hidden, ", ")+")", Faint) + "\n")
	}
	return b.String()
}

// Clean returns a copy in which every row has all columns and no control characters.
func (t Table) Clean() Table {
	rows := make([][]Cell, len(t.Rows))
	for i, row := range t.Rows {
		rows[i] = make([]Cell, len(t.Columns))
		for j := range min(len(row), len(t.Columns)) {
			rows[i][j] = Cell{Text: Clean(row[j].Text), Mark: row[j].Mark, Style: row[j].Style}
		}
	}
	return Table{Columns: t.Columns, Rows: rows, Below: t.Below}
}

func (t Table) hasTitles() bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Title != "" })
}

// nextToDrop returns the index of the next column to drop, or -1.
func (t Table) nextToDrop() int {
	best := -1
	for i, c := range t.Columns {
		if c.Drop > 0 && (best < 0 || c.Drop > t.Columns[best].Drop) {
			best = i
		}
	}
	return best
}

func (t Table) withoutColumn(i int) Table {
	n := Table{Columns: slices.Delete(slices.Clone(t.Columns), i, i+1), Below: t.Below}
	for _, row := range t.Rows {
		n.Rows = append(n.Rows, slices.Delete(slices.Clone(row), i, i+1))
	}
	return n
}

// preferredWidth is the limit for narrowing before columns are dropped, and minWidth the final one. Zero means fixed.
func (c Column) preferredWidth() int { return max(c.Good, c.Min) }
func (c Column) minWidth() int       { return c.Min }

// Beside moves the texts of the last column that do not fit the screen below their rows.
func (t Table) Beside(s Screen) Table {
	if s.Width <= 0 {
		return t
	}
	last := len(t.Columns) - 1
	used := false
	others := t.Clean().withoutColumn(last)
	room := s.Width - gap - totalWidth(others.fitWidths(Screen{}, nil))
	t.Below = make([]string, len(t.Rows))
	for i, row := range t.Rows {
		if row[last].width() > room {
			t.Below[i] = row[last].Text
			row[last].Text = ""
		}
		used = used || row[last].Text != ""
	}
	if !used {
		return t.withoutColumn(last)
	}
	return t
}

// fitWidths returns the column widths, narrowed to fit the screen but not below floor.
func (t Table) fitWidths(s Screen, floor func(Column) int) []int {
	widths := make([]int, len(t.Columns))
	for i, c := range t.Columns {
		widths[i] = utf8.RuneCountInString(c.Title)
		for _, row := range t.Rows {
			widths[i] = max(widths[i], row[i].width())
		}
	}
	if s.Width <= 0 {
		return widths
	}
	for over := totalWidth(widths) - s.Width; over > 0; over-- {
		widest := -1
		for i, c := range t.Columns {
			may := c.Min > 0 && widths[i] > floor(c) && (c.Wrap || !s.Paper)
			if may && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}
	return widths
}

func totalWidth(widths []int) int {
	sum := gap * max(0, len(widths)-1)
	for _, w := range widths {
		sum += w
	}
	return sum
}

// writeRow writes one row, on several lines if a cell wraps.
func (t Table) writeRow(b *strings.Builder, s Screen, widths []int, row []Cell) {
	fields := make([][]string, len(row))
	height := 1
	for i, c := range row {
		if t.Columns[i].Wrap {
			fields[i] = wrapLines(c.Text+c.Mark, widths[i])
		} else {
			fields[i] = []string{Cut(c.Text, widths[i]-utf8.RuneCountInString(c.Mark)) + c.Mark}
		}
		height = max(height, len(fields[i]))
	}
	for n := range height {
		var line strings.Builder
		pending := 0
		for i, lines := range fields {
			text := ""
			if n < len(lines) {
				text = lines[n]
			}
			space := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(text))
			switch {
			case text == "":
				pending += widths[i] + gap
				continue
			case t.Columns[i].Right:
				line.WriteString(strings.Repeat(" ", pending) + space + s.Paint(text, row[i].Style))
				pending = gap
			default:
				line.WriteString(strings.Repeat(" ", pending) + s.Paint(text, row[i].Style))
				pending = len(space) + gap
			}
		}
		b.WriteString(line.String() + "\n")
	}
}

// Cut truncates text to a width, with an ellipsis.
func Cut(text string, width int) string {
	if utf8.RuneCountInString(text) <= width {
		return text
	}
	if width <= 0 {
		return ""
	}
	return string([]rune(text)[:width-1]) + "…"
}

// wrapLines breaks text at spaces, and inside words that are longer than width.
func wrapLines(text string, width int) []string {
	if utf8.RuneCountInString(text) <= width || width <= 0 {
		return []string{text}
	}
	var lines []string
	line := []rune(nil)
	for word := range strings.FieldsSeq(text) {
		rest := []rune(word)
		if len(line) > 0 && len(line)+1+len(rest) > width {
			lines = append(lines, string(line))
			line = nil
		}
		if len(line) > 0 {
			line = append(line, ' ')
		}
		for len(line)+len(rest) > width {
			n := width - len(line)
			lines = append(lines, string(append(line, rest[:n]...)))
			line = nil
			rest = rest[n:]
		}
		line = append(line, rest...)
	}
	return append(lines, string(line))
}

// Wrap wraps text to a width (0 for no limit), and indents all lines but the first.
func Wrap(text string, width int, indent string) string {
	text = Clean(text)
	if width <= 0 {
		return text
	}
	lines := wrapLines(text, max(width-utf8.RuneCountInString(indent), 20))
	return strings.Join(lines, "\n"+indent)
}

// Behind wraps text that starts after taken characters of its first line.
func Behind(taken int, text string, width int) string {
	text = Clean(text)
	if first, _, _ := strings.Cut(text, " "); width <= 0 || taken+utf8.RuneCountInString(first) > width {
		return text
	}
	return Wrap(strings.Repeat("x", taken)+text, width, "")[taken:]
}

// Clean replaces control characters, so that text from users and agents cannot inject terminal escape sequences.
func Clean(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n', r == '\t':
			return ' '
		case !unicode.IsPrint(r):
			return '?'
		default:
			return r
		}
	}, text)
}
