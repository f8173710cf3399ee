package ramp

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// Cause is the part of the setup that set a limit.
type Cause string

// The causes. With any but the first, the broker may be able to carry more.
const (
	ByBroker    Cause = "broker"
	ByGenerator Cause = "generator"
	ByMachine   Cause = "machine"
	ByConsumers Cause = "consumers"
	ByWindow    Cause = "window"
	// ByUnknown says that the machine was busy, and the broker's share of that is not known.
	ByUnknown Cause = "unknown"
)

// saturated is the share of a capacity from which waiting for it dominates the 99th percentile.
const saturated = 0.8

// explain infers why a step failed. held is the highest step that did not, and cpus is how many the generator may use.
func explain(w *load.Workload, cpus int, held, failed Step) (Cause, string) {
	r := &failed.Result
	capacity := float64(w.ConsumerRate)
	if most := float64(w.Consumers) / w.ConsumerTime.Seconds(); capacity == 0 || most < capacity {
		capacity = most // infinite if consumers take no time
	}
	if max(float64(failed.Rate), r.DeliverRate()) >= saturated*capacity {
		return ByConsumers, fmt.Sprintf("The generator's consumers were the limit: they are set to take at most %.0f messages per second.", capacity)
	}
	if cause, reason := explainCPU(r, cpus, max(min(w.Producers, w.Consumers), 1)); cause != "" {
		return cause, reason
	}
	// By Little's law, this product is the number of unconfirmed messages.
	if l := held.Result.Confirm; l != nil && float64(failed.Rate)*l.P50.Seconds() >= saturated*float64(w.Window*w.Producers) {
		return ByWindow, "Producers were waiting for confirms. A larger --window may reach more."
	}
	if m := r.Machine; m != nil && m.Broker && m.Busy() {
		return ByUnknown, "Other processes were busy on this machine, and may include the broker. To separate the broker from unrelated work, give its process id with --server-pid or ,pid=N."
	}
	return ByBroker, ""
}

// explainCPU returns "" unless the generator lacked CPU time or took it from the broker. Each of the clients can use only one CPU.
func explainCPU(r *load.Result, cpus, clients int) (Cause, string) {
	if r.Elapsed < 100*time.Millisecond { // the kernel counts CPU time in ticks of 10 ms
		return "", ""
	}
	used := func(d time.Duration) float64 { return float64(d) / float64(max(r.Elapsed, 1)) }
	generator, broker := used(r.GeneratorCPU), 0.0
	if r.Broker != nil {
		broker = used(r.Broker.CPU)
	}
	if generator >= saturated*float64(cpus) {
		return ByGenerator, fmt.Sprintf("The generator itself was the limit: it used %.1f of its %d CPUs.", generator, cpus)
	}
	if m := r.Machine; m != nil {
		rest := used(m.Others + m.Stolen + m.Kernel)
		foreign := generator + used(m.Stolen)
		if !m.Broker {
			foreign += used(m.Others)
		}
		if all := float64(m.CPUs); generator+broker+rest >= saturated*all && foreign >= all/4 {
			return ByMachine, fmt.Sprintf("The machine's %d CPUs were busy: the generator itself used %.1f, and unrelated work %.1f. "+
				"The broker may reach more on a machine of its own.", m.CPUs, generator, foreign-generator)
		}
	}
	if generator >= saturated*float64(clients) && generator > broker {
		return ByGenerator, fmt.Sprintf("The generator itself was probably the limit: it used %.1f CPUs, and a producer or consumer can use only one.", generator)
	}
	return "", ""
}
