package main

import (
	"fmt"
	"slices"
)

// part is one run of `go test`, with all its arguments.
type part struct {
	name string
	args []string
	// special is set if the part has a size or a build of its own, which no ordinary test run covers.
	special bool
}

// parts returns all parts. Fifty rounds or more select the long form, which repeats the partly random tests of file damage, and runs the
// use-after-release tests with the race detector too.
func parts(rounds int) []part {
	long := rounds >= 50
	again, race, timeout := 1, []string{}, "8m"
	if long {
		again, race, timeout = 5, []string{"-race"}, "60m"
	}
	const broker, session, mqtt, black = "./server/internal/broker", "./server/internal/frontend/amqp091", "./server/internal/frontend/mqtt/sessiontest", "./internal/e2e"
	test := func(name, pattern string, count int, packages []string, flags ...string) part {
		args := []string{"test", "-v", "-timeout", timeout, "-count", fmt.Sprint(count), "-run", pattern}
		args = append(args, packages...)
		special := len(flags) > 0
		if slices.Equal(packages, []string{black}) {
			flags = append(flags, "-release")
		}
		if len(flags) > 0 {
			args = append(append(args, "-args"), flags...)
		}
		return part{name, args, special}
	}
	n := func(flag string, n int) string { return fmt.Sprintf("-%s=%d", flag, n) }
	return []part{
		test("kill -9", "Crash", 1, []string{black}, n("crash.rounds", rounds)),
		test("kill -9, MQTT", "Crash|Kills", 1, []string{mqtt}, n("crash.rounds", rounds)),
		test("prepared transactions", "BranchesAreWhole", 1, []string{black}, n("branch.kills", 5*rounds), n("branch.changes", (rounds+1)/2)),
		test("bridges", "BridgeDoublesNothing", 1, []string{black}, n("bridge.faults", rounds)),
		test("power cuts", "PowerCuts", 1, []string{broker}, n("power.cuts", 10*rounds)),
		test("power cuts of log and index", "PowerCut|CrashAt|CrashBetween", again, []string{"./wal", "./index", broker}),
		test("torn tails", "Torn", again, []string{"./segment", "./wal"}),
		test("flipped bytes", "FlippedBytes", 1, []string{black}, n("flip.rounds", rounds)),
		test("damaged files", "Damage|Flipped|Corrupt|Contradictions", again, []string{"./segment", "./wal", "./index", broker, black, "./cmd/millrace"}),
		test("cut and removed files", "FileCutShort|FileRemoved|BroughtIn|CannotBeRead|UnreadableFile|CannotBeSent", again, []string{"./wal", black, session}),
		test("full disk", "FullDisk", again, []string{"./wal", "./index", broker, session, black}),
		test("I/O errors", "FailedWrite|FailedSync|FailedCommit|DiskThatFails|LogHasStopped|InTheUse", again, []string{"./wal", "./index", broker, black}),
		test("relocation", "Relocat|Regroup|Victims|OldFile", again, []string{"./wal", broker}),
		// This build never reuses the addresses of a file. Full disks are tested in a separate part.
		{"use after release", append(append([]string{"test", "-v", "-tags", "leases", "-skip", "FullDisk", "-count", "1", "-timeout", timeout}, race...), "./wal", broker, session), true},
	}
}
