// Package chart draws benchmark results as SVG or PNG. [Dots] compares brokers by workload, and [Lines] shows how a cost
// grows. [Timeline] follows one run. Other axes are logarithmic, because brokers differ by large factors. The package takes only names and numbers, and has
// no goroutines or state.
//
//	d := chart.Dots{Title: "Messages per second", Series: []string{"a", "b"}, Rows: rows, Format: format}
//	err := d.Write(file, chart.SVG)
package chart
