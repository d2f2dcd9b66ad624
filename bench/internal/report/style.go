package report

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// colors is the number of distinct line colors. Further lines reuse them.
const colors = 8

var (
	lightColors = [colors]string{"#2a6fdb", "#d9480f", "#0b8a5e", "#9c36b5", "#a87900", "#0c8599", "#c2255c", "#5c6770"}
	darkColors  = [colors]string{"#6ea8ff", "#ff8a4c", "#45c997", "#d58cf0", "#e0b93b", "#4cc9dc", "#ff7ba5", "#a9b4be"}
)

// palette returns a CSS rule for selector that defines all color variables.
func palette(selector string, dark bool) string {
	c, rest := lightColors, "--ink:#1c2128;--soft:#5a6572;--grid:#e4e8ed;--paper:#ffffff;--card:#f7f9fb;--edge:#d5dbe2;--bad:#c92a2a;--good:#1b7f4b;--fault:#c92a2a"
	if dark {
		c, rest = darkColors, "--ink:#e6eaef;--soft:#9aa6b3;--grid:#2a323c;--paper:#12161b;--card:#1a2027;--edge:#323c47;--bad:#ff7b7b;--good:#57cc8f;--fault:#ff7b7b"
	}
	var b strings.Builder
	b.WriteString(selector + "{" + rest)
	for i, v := range c {
		fmt.Fprintf(&b, ";--c%d:%s", i, v)
	}
	b.WriteString("}\n")
	return b.String()
}

// chartStyle returns the CSS for charts. It uses the color variables that palette defines.
func chartStyle() string {
	var b strings.Builder
	for i := range colors {
		fmt.Fprintf(&b, ".s%d{--c:var(--c%d)}\n", i, i)
	}
	b.WriteString(`svg text{fill:var(--soft);font:13px system-ui,-apple-system,"Segoe UI",Roboto,"Helvetica Neue",Arial,sans-serif;font-variant-numeric:tabular-nums}
svg text.name,svg text.value,svg text.title{fill:var(--ink)}
svg text.title{font-size:16px;font-weight:600}
.grid{stroke:var(--grid);stroke-width:1}
.grid.minor{opacity:.55}
.axis{stroke:var(--soft);stroke-width:1}
.line{fill:none;stroke:var(--c);stroke-width:2;stroke-linejoin:round;stroke-linecap:round}
.line.thin{stroke-width:1.2;opacity:.75}
.line.dash{stroke-dasharray:5 4;stroke-linecap:butt}
.bar{fill:var(--c);opacity:.8}
.whisker{stroke:var(--c);stroke-width:1.4;opacity:.65}
.dot{fill:var(--paper);stroke:var(--c);stroke-width:2.5}
.point{fill:var(--c)}
.error{fill:none;stroke:var(--c);stroke-width:1.6}
.error.ink{stroke:var(--ink)}
.noise{fill:var(--c);opacity:.16}
.within{fill:var(--soft);opacity:.14}
.limit{stroke:var(--soft);stroke-width:1.2;stroke-dasharray:3 2}
.faint{opacity:.4}
.band{--c:var(--fault)}
.band rect{fill:var(--c);opacity:.1}
.band line{stroke:var(--c);stroke-width:1.4}
.band line.heal{stroke-dasharray:3 3}
.band text{fill:var(--c)}
`)
	for i := range colors {
		fmt.Fprintf(&b, ".band.s%d{--c:var(--c%d)}\n", i, i)
	}
	return b.String()
}

// narrowStyle enlarges the text of a chart that is shown at less than 480 pixels. at is the CSS rule that measures the
// chart: "@container" in a page, and "@media" in an SVG file.
func narrowStyle(at string) string {
	return fmt.Sprintf("%s (max-width:480px){svg text,svg text.title{font-size:%gpx}}\n", at, fontSize)
}

// file returns the chart as a standalone SVG file.
func (r *rows) file() string {
	body, height := r.body()
	return svgFile(r.title, height, body)
}

// file returns the chart and its legend as a standalone SVG file.
func (c *chart) file() string {
	const swatch = 24.0
	var b strings.Builder
	body, y := c.body()
	b.WriteString(body)
	x := margin
	y += lineHeight - 4
	for _, l := range c.lines {
		class := "line s" + strconv.Itoa(l.color%colors)
		if l.dash {
			class += " dash"
		}
		if x > margin && x+swatch+textWidth(l.name) > chartWidth-margin {
			x, y = margin, y+lineHeight
		}
		fmt.Fprintf(&b, `<path class="%s" d="M%s %sh18"/>`, class, num(x), num(y-5))
		for i, text := range wrap(l.name, chartWidth-2*margin-swatch) {
			if i > 0 {
				y += lineHeight
			}
			drawText(&b, "name", "start", x+swatch, y, text)
		}
		x += swatch + textWidth(l.name) + 12
	}
	return svgFile(c.title, y+margin, b.String())
}

// svgFile wraps body in a standalone SVG file with a title and styles. The colors follow the reader's light or dark
// theme.
func svgFile(title string, height float64, body string) string {
	const bold = 1.15 // bold text is wider by this factor
	lines := wrap(title, (chartWidth-2*margin)/bold)
	head := lineHeight*float64(len(lines)) + 10
	var b strings.Builder
	b.WriteString(svgStart(title, chartWidth, height+head))
	for i, l := range lines {
		drawText(&b, "title", "start", margin, lineHeight*float64(i+1)+2, l)
	}
	fmt.Fprintf(&b, `<g transform="translate(0 %g)">%s</g></svg>`, head, strings.ReplaceAll(body, "/><", "/>\n<"))
	b.WriteByte('\n')
	return b.String()
}

// svgStart returns the start of a standalone SVG file, with its styles and background.
func svgStart(label string, width, height float64) string {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %g %s" width="%g" height="%s" role="img" aria-label="%s">`,
		width, num(height), width, num(height), render.EscapeHTML(label))
	b.WriteString("\n<style>\n" + palette(":root", false) + "@media (prefers-color-scheme:dark){" + palette(":root",
		true) + "}\n" + chartStyle() + narrowStyle("@media") + "</style>\n")
	fmt.Fprintf(&b, `<rect width="%g" height="%s" rx="6" style="fill:var(--paper)"/>`, width, num(height))
	return b.String()
}
