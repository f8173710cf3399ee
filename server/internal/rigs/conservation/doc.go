// Package conservation checks that no confirmed message has disappeared, and that none loops. The model test and the chaos command
// end each run with it, because a model agrees with the broker even if their common rule loses messages.
//
// A [Ledger] has two accounts of a run. The clients enter which messages were confirmed and consumed, and which removals they asked for.
// The log says which queues each message entered, and why it left them. Tests keep a short history, so the ledger copies the log as it grows.
//
//	l := conservation.NewLedger(nameOf)
//	l.Confirm("m1")
//	l.Ask("/", "orders", conservation.Purge)
//	err := l.ReadLog(0, dir)       // before the history drops records
//	fates, err := l.Check(ctx, b) // after the clients have left
//
// [Ledger.Check] commits open transactions, resumes queues, releases waiting messages, and consumes from every queue. Then:
//
//   - The broker comes to rest: its queues are empty, and its logs stop growing.
//   - A queue gets a message once, and once more for each injected fault or requested copy: see [Ledger.Fault] and [Ledger.AllowReturn].
//     Each time that a copy has entered a queue explains one move or dead letter of it, whatever the faults.
//   - Each confirmed message was consumed, can be rescued, or was removed for a cause that a user asked for.
//   - That holds for each durable copy too, so a message that reached one queue does not excuse its loss in another.
//   - Each ack in the log has a client that consumed the message, or a new copy that a move or a bridge has stored.
//
// A restore may discard only what the broker has stored since the backup began: see [Ledger.Restore]. Clients and peers are not restored,
// so all that they send afterwards must arrive, whatever numbers they have seen or used before.
//
// A user asks for a removal with a command, with an argument of the queue, with a policy whose pattern matches, or with a property of the
// message. The check predicts nothing: it does not know where a message should be routed, or which one a length limit should drop. That is
// the model's job. The log need not say how a transient message leaves, so the check only requires that one was stored. A policy
// counts from when it is set until the end of the run.
//
// A slow machine cannot fail the check before its timeout: it repeats until all rules hold, and counts repeats instead of timing them.
//
// Any goroutine may use a ledger. Check runs a goroutine for each consumer, and waits for them.
//
// Its controls are TestConservationCheck… in server/internal/rigs/modeltest, where it must notice several kinds of loss, a duplicate and a loop.
package conservation
