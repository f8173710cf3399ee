package measure

import (
	"cmp"
	"context"
	"flag"
)

// part is a measurement that -only can choose. Its result is stored under its name.
type part struct {
	name    string
	measure measureFunc
}

// measureFunc runs a part, and writes its tables and verdicts to the trial's sheet.
type measureFunc func(context.Context, *trial) error

// newParts lists the parts and declares their own flags. Call validate once the flags are parsed.
func newParts(flags *flag.FlagSet) (parts []part, validate func() error) {
	aged, selector, tests := newAgedBench(flags), newSelectorBench(flags), newTestBench(flags)
	failover, spread, volume := newFailoverBench(flags), newSpreadBench(flags), newVolumeBench(flags)
	disruptions, tiered := newDisruptionBench(flags), newColdBench(flags)
	parts = []part{
		{"compare", comparePlan.measure},
		{"apps", appsPlan.measure},
		{"ordinary", ordinaryPlan.measure},
		{"streams", streamsPlan.measure},
		{"lavinmq", measureLavinMQ},
		{"connections", measureConnections},
		{"restarts", tests.fromTests("ScaleOf(ABacklog|IdleQueues|Connections)", "peak memory", "startup after kill -9", "after a clean stop", "the same, cold cache")},
		{"mqtt", tests.fromTests("ScaleOfMQTT.*", "Millrace", "Mosquitto")},
		{"selector", selector.measure},
		{"log-queries", newQueryBench(flags).measure},
		{"throughput", measureThroughput},
		{"serial", measureSerial},
		{"failover", failover.measure},
		{"failover-sessions", failover.measureSessions},
		{"disruptions", disruptions.measure},
		{"groups", spread.measureGroups},
		{"shards", spread.measureShards},
		{"backup", newBackupBench(flags).measure},
		{"aged", aged.measure},
		{"aged-mix", aged.measureMix},
		{"aged-streams", aged.measureStreams},
		{"volume", volume.measure},
		{"cold-uploads", tiered.measureUploads},
		{"cold-backlog", tiered.measureBacklog},
		{"cold-cost", tiered.measureCost},
	}
	return parts, func() error {
		return cmp.Or(selector.validate(), aged.validate(), volume.validate(), disruptions.validate())
	}
}
