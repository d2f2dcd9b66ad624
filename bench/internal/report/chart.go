package report

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/render"
)

// point is a point on a line. If y is NaN, the line has a gap there.
type point struct{ x, y float64 }

// line is one data series of a chart.
type line struct {
	name    string
	color   int
	dash    bool
	thin    bool
	step    bool // draw as steps: each y applies from the previous x to its own x
	dots    bool // mark each point
	points  []point
	errors  []interval // nil, or an error bar for each point
	xErrors []interval // the same for horizontal error bars
	crossed []bool     // nil, or whether each point gets a cross in place of its dot
	levels  []level    // drawn behind the line
}

// interval is the extent of an error bar. It is not drawn unless lo < hi.
type interval struct{ lo, hi float64 }

// level is a horizontal line from one x to another, with a shaded band around it.
type level struct {
	from, to, y float64
	interval
}

// band is a shaded time span during which a fault was active.
type band struct {
	from, to float64
	open     bool // the fault lasted until the end of the run
	label    string
	color    int // the run's color if the chart shows several runs, otherwise bandColor
}

func (x band) class() string {
	if x.color == bandColor {
		return "band"
	}
	return "band s" + strconv.Itoa(x.color%colors)
}

// bandColor is a special color index that selects the color for injected faults.
const bandColor = 100

// chart is a line chart. It renders as self-contained SVG.
type chart struct {
	title  string // the accessible label, and the heading of a standalone SVG file
	xLabel string
	x, y   axis
	lines  []line
	bands  []band

	left, top float64 // where the plot area starts; body sets them
}

// These dimensions are in SVG viewBox units. All charts have the same width.
const (
	chartWidth = 560.0
	plotRight  = chartWidth - 24
	plotBottom = 244.0
)

func (c *chart) px(x float64) float64 { return c.left + c.x.at(x)*(plotRight-c.left) }
func (c *chart) py(y float64) float64 { return plotBottom - c.y.at(y)*(plotBottom-c.top) }

// svg returns the chart for embedding in the HTML page, which supplies the styles and the legend.
func (c *chart) svg() string {
	body, height := c.body()
	return fmt.Sprintf(`<svg class="chart" viewBox="0 0 %g %s" role="img" aria-label="%s" data-chart="%s">%s`+
		`<g class="hover"></g></svg>`, chartWidth, num(height), render.EscapeHTML(c.title), render.EscapeHTML(c.data()), body)
}

// body returns the chart's SVG elements and their height. Later elements are drawn on top of earlier ones.
func (c *chart) body() (string, float64) {
	var b strings.Builder
	c.left, c.top = 76, 14
	for _, t := range c.y.ticks(5) {
		c.left = max(c.left, math.Ceil(textWidth(t.label))+12)
	}
	c.bandLabels(&b)
	c.grid(&b)
	for _, x := range c.bands {
		c.band(&b, x)
	}
	for i := range c.lines {
		c.path(&b, i)
	}
	fmt.Fprintf(&b, `<line class="axis" x1="%s" y1="%g" x2="%g" y2="%g"/>`, num(c.left), plotBottom, plotRight,
		plotBottom)
	height := drawCaption(&b, plotBottom+tickHeight, c.xLabel)
	return b.String(), height
}

func (c *chart) grid(b *strings.Builder) {
	free := math.Inf(1) // labels fit above this y
	ticks := c.y.ticks(5)
	if slices.ContainsFunc(c.lines, hasUnanswered) {
		ticks = slices.DeleteFunc(ticks, func(t tick) bool { return c.py(t.value) < c.top+lineHeight })
		ticks = append(ticks, tick{value: noAnswer, label: "no answer"})
	}
	for _, t := range ticks {
		y := c.py(t.value)
		fmt.Fprintf(b, `<line class="grid%s" x1="%s" y1="%s" x2="%g" y2="%s"/>`, minor(t), num(c.left), num(y),
			plotRight, num(y))
		if t.label != "" && y <= free {
			drawText(b, "", "end", c.left-8, y+4, t.label)
			free = y - lineHeight
		}
	}
	drawTicks(b, c.x.ticks(6), c.px, c.top, plotBottom)
}

// band shades the time during which a fault was active, and draws a vertical line at each end.
func (c *chart) band(b *strings.Builder, x band) {
	from, to := c.px(x.from), c.px(x.to)
	fmt.Fprintf(b, `<g class="%s"><rect x="%s" y="%g" width="%s" height="%g"/>`, x.class(), num(from), c.top,
		num(max(to-from, 0.5)), plotBottom-c.top)
	fmt.Fprintf(b, `<line x1="%s" y1="%g" x2="%s" y2="%g"/>`, num(from), c.top, num(from), plotBottom)
	if !x.open {
		fmt.Fprintf(b, `<line class="heal" x1="%s" y1="%g" x2="%s" y2="%g"/>`, num(to), c.top, num(to),
			plotBottom)
	}
	b.WriteString("</g>")
}

// bandLabels draws the names of the bands above the plot area, and lowers c.top to make room. A name that several bands
// share appears once, with their number. A name that would collide with an earlier one moves down a line, and is
// omitted if no line has room.
func (c *chart) bandLabels(b *strings.Builder) {
	times := map[string]int{}
	for _, x := range c.bands {
		times[x.label]++
	}
	var ends [3]float64 // where the last name of each line ends
	for _, x := range c.bands {
		label, n := x.label, times[x.label]
		if label == "" || n == 0 {
			continue
		}
		if times[label] = 0; n > 1 {
			label += fmt.Sprintf(", %d times", n)
		}
		label = wrap(label, plotRight-c.left-8)[0]
		at := min(c.px(x.from), plotRight-textWidth(label))
		if i := slices.IndexFunc(ends[:], func(end float64) bool { return end+8 <= at }); i >= 0 {
			ends[i] = at + textWidth(label)
			baseline := 17 + float64(i)*lineHeight
			c.top = max(c.top, baseline+8)
			fmt.Fprintf(b, `<g class="%s">`, x.class())
			drawText(b, "", "start", at, baseline, label)
			b.WriteString("</g>")
		}
	}
}

// path draws line i. It leaves a gap where a value is missing, and draws an isolated value as a short dash.
func (c *chart) path(b *strings.Builder, i int) {
	l := &c.lines[i]
	class := "line s" + strconv.Itoa(l.color%colors)
	if l.dash {
		class += " dash"
	}
	if l.thin {
		class += " thin"
	}
	var d strings.Builder
	down, last := false, 0.0
	for k, p := range l.points {
		if math.IsNaN(p.y) {
			down = false
			continue
		}
		x, y := c.px(p.x), c.py(p.y)
		switch {
		case !down:
			fmt.Fprintf(&d, "M%s %s", num(x), num(y))
			if k+1 == len(l.points) || math.IsNaN(l.points[k+1].y) {
				d.WriteString("m-1.5 0h3") // a single point would be invisible
			}
		case l.step:
			fmt.Fprintf(&d, "V%sH%s", num(y), num(x))
		case y == last:
			fmt.Fprintf(&d, "H%s", num(x))
		default:
			fmt.Fprintf(&d, "L%s %s", num(x), num(y))
		}
		down, last = true, y
	}
	fmt.Fprintf(b, `<g class="s%d" data-line="%d">`, l.color%colors, i)
	for _, v := range l.levels {
		from, to := c.px(v.from), c.px(v.to)
		fmt.Fprintf(b, `<rect class="noise" x="%s" y="%s" width="%s" height="%s"/><path class="whisker" d="M%s %sH%s"/>`,
			num(from), num(c.py(v.hi)), num(to-from), num(c.py(v.lo)-c.py(v.hi)), num(from), num(c.py(v.y)), num(to))
	}
	fmt.Fprintf(b, `<path class="%s" d="%s"/>`, class, d.String())
	c.marks(b, l)
	b.WriteString("</g>")
}

// marks draws the dots and error bars of a line.
func (c *chart) marks(b *strings.Builder, l *line) {
	for k, p := range l.points {
		if math.IsNaN(p.y) || !l.dots && l.errors == nil {
			continue
		}
		x := c.px(p.x)
		if k < len(l.errors) && l.errors[k].lo < l.errors[k].hi {
			fmt.Fprintf(b, `<path class="error" d="M%s %sh8m-4 0V%sm-4 0h8"/>`, num(x-4), num(c.py(l.errors[k].lo)),
				num(c.py(l.errors[k].hi)))
		}
		if k < len(l.xErrors) && l.xErrors[k].lo < l.xErrors[k].hi {
			fmt.Fprintf(b, `<path class="error" d="M%s %sv8m0 -4H%sm0 -4v8"/>`, num(c.px(l.xErrors[k].lo)),
				num(c.py(p.y)-4), num(c.px(l.xErrors[k].hi)))
		}
		if k < len(l.crossed) && l.crossed[k] {
			fmt.Fprintf(b, `<path class="error ink" d="M%s %sl10 10m0 -10l-10 10"/>`, num(x-5), num(c.py(p.y)-5))
			continue
		}
		fmt.Fprintf(b, `<circle class="point" cx="%s" cy="%s" r="3"/>`, num(x), num(c.py(p.y)))
	}
}

// num formats a coordinate with at most one decimal place.
func num(v float64) string { return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64) }

// data returns the JSON that the page's script uses to show the values under the mouse pointer.
func (c *chart) data() string {
	type jsonLine struct {
		Name   string `json:"n"`
		Color  int    `json:"c"`
		Points string `json:"p"` // "x y x y ...", with "-" for a missing y
	}
	out := struct {
		Box    [4]float64 `json:"box"` // left, right, top, bottom
		XUnit  unit       `json:"xu"`
		YUnit  unit       `json:"yu"`
		XRange [2]float64 `json:"x"`
		XLog   bool       `json:"xlog"`
		YRange [2]float64 `json:"y"`
		YLog   bool       `json:"ylog"`
		Lines  []jsonLine `json:"lines"`
		Names  []string   `json:"names,omitempty"` // the names of x = 0, 1, 2 and so on
	}{
		Box:   [4]float64{c.left, plotRight, c.top, plotBottom},
		XUnit: c.x.unit, YUnit: c.y.unit, XLog: c.x.log, YLog: c.y.log,
		XRange: [2]float64{c.x.min, c.x.max}, YRange: [2]float64{c.y.min, c.y.max},
	}
	for i, t := range c.x.marks {
		if t.value == float64(i) {
			out.Names = append(out.Names, render.EscapeLine(t.label))
		}
	}
	for _, l := range c.lines {
		fields := make([]string, 0, 2*len(l.points))
		for _, p := range l.points {
			y := "-"
			if !math.IsNaN(p.y) && !experiment.Unfinished(p.y) {
				y = strconv.FormatFloat(p.y, 'g', 4, 64)
			}
			fields = append(fields, strconv.FormatFloat(p.x, 'g', 6, 64), y)
		}
		out.Lines = append(out.Lines, jsonLine{render.EscapeLine(l.name), l.color % colors, strings.Join(fields, " ")})
	}
	text, err := json.Marshal(out)
	if err != nil {
		panic("BUG: report: " + err.Error())
	}
	return string(text)
}
