package chart

import (
	"io"
	"math"
	"slices"
	"strconv"

	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// Timeline shows how numbers change during a run, in panels above each other. Its axes are linear, since the numbers may be zero.
type Timeline struct {
	Title, Subtitle string
	Seconds         []float64 // ascending
	Panels          []Panel
	Bands           []Band
	Format          func(float64) string
}

// Panel has series of one unit.
type Panel struct {
	Title  string
	Series []string
	Values [][]float64 // by series and time
}

// Band is a named span of time.
type Band struct {
	From, To float64
	Name     string
}

const (
	panelHeight = vg.Length(170)
	panelGap    = vg.Length(44)
)

// Write draws the chart.
func (t *Timeline) Write(w io.Writer, format Format) error {
	return write(w, format, linesWidth, plotTop+vg.Length(len(t.Panels))*(panelHeight+panelGap)+margin, t.paint)
}

func (t *Timeline) paint(c *canvas) {
	c.heading(t.Title, t.Subtitle)
	end := slices.Max(append([]float64{0.1}, t.Seconds...))
	x := func(seconds float64) vg.Length { return plotLeft + vg.Length(min(seconds/end, 1))*(plotRight-plotLeft) }
	label, bottom := style{col: ink(quiet), size: 10, at: draw.XCenter}, plotTop-panelGap/2
	series := 0
	for _, p := range t.Panels {
		top := bottom + panelGap
		bottom = top + panelHeight
		for i, b := range t.Bands {
			if i%2 == 1 {
				c.fill(ink(hairs), x(b.From), top, x(b.To)-x(b.From), panelHeight)
			}
			if c.width(label, b.Name) < x(b.To)-x(b.From) {
				c.words(label, (x(b.From)+x(b.To))/2, top+8, b.Name)
			}
		}
		t.paintPanel(c, &p, series, x, top)
		series += len(p.Series)
	}
	for _, tick := range labelled(end) {
		c.words(label, x(tick), bottom+14, strconv.FormatFloat(tick, 'f', -1, 32))
	}
	c.words(style{col: ink(words), size: 11, at: draw.XCenter}, (plotLeft+plotRight)/2, bottom+32, "seconds")
}

// paintPanel draws a panel whose first series has the colour first.
func (t *Timeline) paintPanel(c *canvas, p *Panel, first int, x func(float64) vg.Length, top vg.Length) {
	most := 1.15 * slices.Max(append(slices.Concat(p.Values...), 5))
	y := func(v float64) vg.Length { return top + panelHeight*vg.Length(1-v/most) }
	c.words(style{col: ink(words), size: 11, bold: true}, plotLeft, top-12, p.Title)
	for _, tick := range labelled(most) {
		c.line(ink(ties), 0.7, plotLeft, y(tick), plotRight, y(tick))
		c.words(style{col: ink(quiet), size: 10, at: draw.XRight}, plotLeft-10, y(tick), t.Format(tick))
	}
	for i, values := range p.Values {
		var line []vg.Point
		for n, v := range values {
			line = append(line, c.point(x(t.Seconds[n]), y(v)))
		}
		c.StrokeLines(draw.LineStyle{Color: seriesInk(first + i), Width: 2}, line)
		c.words(style{col: seriesInk(first + i), size: 11, at: draw.XRight}, plotRight-vg.Length(80*(len(p.Values)-1-i)), top-12, p.Series[i])
	}
}

// labelled returns round values from 0 to most.
func labelled(most float64) (ticks []float64) {
	step := math.Pow(10, math.Floor(math.Log10(most/2)))
	if most/step > 10 {
		step *= 5
	} else if most/step > 6 {
		step *= 2
	}
	for n := 0.0; n*step <= most; n++ {
		ticks = append(ticks, n*step)
	}
	return ticks
}
