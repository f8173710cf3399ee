//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
)

// interval is where the median of ratios lies. Ratios are of head to base: 1.05 is five percent slower.
type interval struct {
	ratio     float64
	low, high float64 // of 95 %
}

const (
	// precision is how far an interval that contains the limit may reach to each side, and still decide.
	precision = 0.02
	// doubt is the chance that the interval leaves out the true median, on each side.
	doubt = 0.025
)

// medianOf estimates the median of what the rounds gave, as logarithms of ratios. It is the median of the means of all
// pairs of rounds (Hodges and Lehmann), its interval that of Wilcoxon's signed ranks. Both assume that a round errs as
// often to one side as to the other, which alternating orders see to, and nothing else: one round that a neighbour
// spoilt moves them little. The mean with Student's interval needed three times as many rounds beside a build.
func medianOf(logs []float64) interval {
	var means []float64
	for i, a := range logs {
		for _, b := range logs[i:] {
			means = append(means, (a+b)/2)
		}
	}
	if len(means) == 0 {
		return interval{math.NaN(), 0, math.Inf(1)}
	}
	slices.Sort(means)
	last := len(means) - 1
	i := interval{ratio: math.Exp((means[last/2] + means[(last+1)/2]) / 2), high: math.Inf(1)}
	if outside := outsideRanks(len(logs)); outside >= 0 {
		i.low, i.high = math.Exp(means[outside]), math.Exp(means[last-outside])
	}
	return i
}

// outsideRanks is the largest sum of signed ranks of n rounds that chance falls short of, or meets, with no more than
// doubt; -1 if there is none.
func outsideRanks(n int) int {
	if n > 30 { // what all tables of it do from there on
		mean, deviation := float64(n*(n+1))/4, math.Sqrt(float64(n*(n+1)*(2*n+1))/24)
		return int(mean - 1.96*deviation)
	}
	chance := make([]float64, n*(n+1)/2+1) // of each sum, when any rank counts or not by the toss of a coin
	chance[0] = 1
	for rank := 1; rank <= n; rank++ {
		for sum := len(chance) - 1; sum >= 0; sum-- {
			chance[sum] /= 2
			if sum >= rank {
				chance[sum] += chance[sum-rank] / 2
			}
		}
	}
	total := 0.0
	for sum, c := range chance {
		if total += c; total > doubt {
			return sum - 1
		}
	}
	return -1
}

// within says whether the interval reaches no further to each side than that.
func (i interval) within(share float64) bool { return (i.high-i.low)/2 <= share*i.ratio }

// verdict is what an interval says of a workload.
type verdict int

const (
	open verdict = iota // too few rounds, or too much noise
	fine                // within the limit
	slower
	unjudged // the row has no limit
)

func (v verdict) String() string { return [...]string{"OPEN", "fine", "SLOWER", ""}[v] }

// String formats the interval.
func (i interval) String() string {
	if math.IsInf(i.high, 1) {
		return "unknown"
	}
	return fmt.Sprintf("%.3f to %.3f", i.low, i.high)
}

// verdict compares the interval with the highest ratio that is fine. A precise interval is judged by its median. Of eleven such medians,
// one is above the limit by chance in a quarter of all comparisons. So a slower one must be twice as precise, or lie wholly above.
func (i interval) verdict(limit float64) verdict {
	switch {
	case i.low > limit, i.ratio > limit && i.within(precision/2):
		return slower
	case i.high <= limit, i.ratio <= limit && i.within(precision):
		return fine
	}
	return open
}
