// Package xa has the rules of a distributed transaction's branch: its states, the sessions that join, suspend and leave it, its timeout,
// and the mistakes that a client can make. It knows no protocol and no log, reads no clock and has no goroutines. The owner locks.
//
// A [Branch] is a value. Each command returns a [Step]: the next value, the answer, and an [Action] for the caller. The caller keeps the
// next value only after the action has succeeded, so a command that a full disk has refused can be repeated.
//
//	step, err := branch.Prepare()
//	if err != nil {
//		return err // an *xa.Error
//	}
//	if step.Action == xa.WritePrepare {
//		// Append the branch to the log, and wait for the sync.
//	}
//	branch = step.Next
//
// The log owns a branch from its prepare on. The caller then makes the value from the log's state, as in Branch{State: Prepared}.
// Times are in milliseconds, and timeouts in seconds.
package xa
