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
	aged, backlogs, tests := newAgedBench(flags), newBacklogBench(flags), newTestBench(flags)
	idle, spread, volume := newIdleBench(flags), newSpreadBench(flags), newVolumeBench(flags)
	parts = []part{
		{"limit", measureLimit},
		{"compare", plan{rounds: 3, scale: 0.25, rabbitMQ: true, lavinMQ: true}.measure},
		{"apps", plan{rounds: 3, scale: 0.5, rabbitMQ: true, lavinMQ: true}.measure},
		{"ordinary", plan{rounds: 3, scale: 0.6, rabbitMQ: true, lavinMQ: true}.measure},
		{"streams", plan{rounds: 3, scale: 0.5, rabbitMQ: true}.measure},
		{"amqp1", plan{rounds: 3, scale: 1, rabbitMQ: true}.measure},
		{"amqp010", plan{rounds: 5, scale: 0.6}.measure},
		{"scaling", plan{rounds: 1, scale: 1}.measure},
		{"neighbours", plan{rounds: 2, scale: 0.5}.measure},
		{"connections", measureConnections},
		{"bare", measureBare},
		{"restarts", tests.fromTests("ScaleOf(ABacklog|IdleQueues|Connections)", "peak memory", "startup after kill -9", "after a clean stop", "the same, cold cache")},
		{"long", tests.fromTests("ScaleOfALongRunInLittleMemory", "result")},
		{"interleaved", tests.fromTests("ScaleOfInterleavedBacklogs", "messages/s", "CPU µs", "KiB read")},
		{"cold", tests.fromTests("ScaleOfAColdDrain", "result")},
		{"history", tests.fromTests("ScaleOf(AStream|AReplay|Restores)", "result")},
		{"triage", tests.fromTests("ScaleOfTriage", "seconds", "another client's confirms in ms, p99", "slowest")},
		{"mqtt", tests.fromTests("ScaleOfMQTT.*", "Millrace", "Mosquitto")},
		{"stomp", measureSTOMP},
		{"shovels", tests.fromTests("ShovelsAreCompared", "Millrace, messages/s", "RabbitMQ, messages/s", "Millrace÷RabbitMQ, rate", "Millrace, CPU µs/message", "RabbitMQ, CPU µs/message")},
		{"cpu", measureCPU},
		{"memory", backlogs.measureMemory},
		{"due", backlogs.measureDue},
		{"selector", backlogs.measureSelector},
		{"transactions", newTransactionBench(flags).measure},
		{"throughput", measureThroughput},
		{"serial", measureSerial},
		{"failover", newFailoverBench(flags).measure},
		{"rolling", measureRolling},
		{"catchup", newCatchUpBench(flags).measure},
		{"elections", newElectionBench(flags).measure},
		{"idle", idle.measure},
		{"idle-groups", idle.measureGroups},
		{"groups", spread.measureGroups},
		{"shards", spread.measureShards},
		{"backup", newBackupBench(flags).measure},
		{"aged", aged.measure},
		{"aged-streams", aged.measureStreams},
		{"volume", volume.measure},
		{"scans", newScanBench(flags).measure},
		{"lookups", measureLookups},
		{"micro", measureMicro},
		{"console", fromBrowser("figures.mjs", "result")},
	}
	return parts, func() error { return cmp.Or(backlogs.validate(), aged.validate(), volume.validate()) }
}
