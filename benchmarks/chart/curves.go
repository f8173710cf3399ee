package chart

import (
	"errors"
	"io"

	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// Curves shows how each series approaches a bound. Both axes are logarithmic.
type Curves struct {
	Title, Subtitle  string
	Across           string // the name of the horizontal axis
	Series           []string
	Points           [][]Point // by series, from left to right
	Bound            float64   // drawn as a horizontal line
	FormatX, FormatY func(float64) string
}

// Point is a measurement on a curve. X and Y are positive.
type Point struct {
	X, Y   float64
	Hollow bool
	Marked bool // a line leads down to its X, which is written out
}

// Write draws the chart.
func (v *Curves) Write(w io.Writer, format Format) error {
	if len(v.Series) == 0 || len(v.Points) != len(v.Series) || v.Bound <= 0 {
		return errors.New("the chart needs a bound, and points for each series")
	}
	return write(w, format, linesWidth, linesHeight, v.paint)
}

func (v *Curves) paint(c *canvas) {
	c.heading(v.Title, v.Subtitle)
	c.legend(v.Series, linesWidth-margin, 30)
	across, up := v.axes(c)
	for i, points := range v.Points {
		var line []vg.Point
		for _, p := range points {
			line = append(line, c.point(across.at(p.X), up.at(p.Y)))
		}
		c.StrokeLines(draw.LineStyle{Color: seriesInk(i), Width: 2}, line)
		for _, p := range points {
			x, y := across.at(p.X), up.at(p.Y)
			if p.Marked {
				c.line(faint(i), 1.5, x, y, x, plotBottom)
				c.words(style{col: seriesInk(i), size: 11}, x+5, plotBottom-10-14*vg.Length(i), v.FormatX(p.X))
			}
			c.dot(seriesInk(i), x, y, 4.5)
			if p.Hollow {
				c.dot(ink(0xffffff), x, y, 2)
			}
		}
	}
}

// axes draws the grid and the bound, and returns the scales.
func (v *Curves) axes(c *canvas) (across, up scale) {
	xs, ys := []float64{}, []float64{v.Bound}
	for _, points := range v.Points {
		for _, p := range points {
			xs, ys = append(xs, p.X), append(ys, p.Y)
		}
	}
	across, up = newScale(xs, plotLeft, plotRight, 0.05), newScale(ys, plotBottom, plotTop, 0.12)
	for _, tick := range up.ticks() {
		c.line(ink(hairs), 0.7, plotLeft, up.at(tick), plotRight, up.at(tick))
		c.words(style{col: ink(quiet), size: 10, at: draw.XRight}, plotLeft-10, up.at(tick), v.FormatY(tick))
	}
	for _, tick := range across.ticks() {
		c.line(ink(hairs), 0.7, across.at(tick), plotTop, across.at(tick), plotBottom)
		c.words(style{col: ink(quiet), size: 10, at: draw.XCenter}, across.at(tick), plotBottom+14, v.FormatX(tick))
	}
	c.line(ink(ties), 1, plotLeft, plotBottom, plotRight, plotBottom)
	c.words(style{col: ink(words), size: 11, at: draw.XCenter}, (plotLeft+plotRight)/2, plotBottom+36, v.Across)
	c.line(ink(words), 1, plotLeft, up.at(v.Bound), plotRight, up.at(v.Bound))
	c.words(style{col: ink(words), size: 10}, plotLeft+4, up.at(v.Bound)-9, "bound: "+v.FormatY(v.Bound))
	return across, up
}
