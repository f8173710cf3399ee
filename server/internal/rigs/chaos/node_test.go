//go:build linux

package main

import "testing"

func TestFailedDiskIsNotTakenForCrash(t *testing.T) {
	const closing = `level=ERROR msg="closing connection after an internal error" `
	for line, want := range map[string]bool{
		`panic: index out of range`:                                                                                     true,
		`level=ERROR msg="panic in a bridge" panic="nil map"`:                                                           true,
		`level=ERROR msg="replica stopped" error="internal error in replication: nil map"`:                              true,
		closing + `error="nil map"`:                                                                                     true,
		closing + `error="log stopped: sync: input/output error"`:                                                       false,
		closing + `error="index: read: input/output error"`:                                                             true,
		`level=WARN msg="bridge is down" cause="541 INTERNAL_ERROR - internal error; the broker's log has the details"`: false,
	} {
		if got := isCrash(line); got != want {
			t.Errorf("isCrash(%s) = %t", line, got)
		}
	}
}
