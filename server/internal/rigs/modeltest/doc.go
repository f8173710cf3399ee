// Package modeltest holds the seeded black-box model test. It has only tests.
//
// Each seed starts a broker process and plays random operations over all protocols, the HTTP API and the command line. Package model
// predicts the result of each, and the test compares the broker's answer and state with it. Restarts are operations too, from a clean stop
// to kill -9, a restore or a start on a follower's folder. Every run ends with the check of package conservation.
//
//	make test PKG=./server/internal/rigs/modeltest RUN='TestModel$' SIZE=release
//
// `-args -help` lists the -model flags, and -v counts the operations and the skipped steps. A failure prints the steps, the difference and a
// command that repeats the seed. The steps stay the same until the operations or the model change, but timing varies, so try -count=20.
// Give each fault that you find a small test of its own. TestModelNoticesABrokenRule shows what failures look like.
//
// TestModelOnACluster plays the same operations on three nodes, through the leader and a follower. It also transfers leadership, and
// kills, damages and empties nodes. To the model, a change of leader is a restart that keeps transient messages and exchanges.
// A seed that fails after an unplanned election begins again, and is skipped after three attempts. A node that exits by itself or logs an
// unexpected error always fails the seed. That includes a false alarm of the background check.
//
// TestModelOnSeveralGroups spreads the virtual hosts over three raft groups. A change of leader restarts only those of its group, and all
// other clients must stay connected.
//
// TestRestoresToRandomTimesMatchTheModel plays on a single node with a continuous backup, and saves the model at random times. It then
// restores to each time, and compares a broker on that folder with the saved model. Only its streams can have a cold part.
//
// After each restart and every 30 steps, log outcomes must list exactly the queued messages, and the acks and rejections of the clients.
//
// Replays and imports go to a queue of their own, which must get each message of the range once, however often it was retried.
//
// # Erasures
//
// Each body has a marker. The operation "erase" selects a message in any state by its marker or its id, after it has published a bystander
// with a similar text, id or body. Package bytesearch must find the marker before the command, and in no file of any node afterwards. That
// search is repeated after each restart and restore. The model and the conservation check show that all other messages stay.
// An erasure also applies to the restores to earlier times, but not to a one-off backup that is older than it.
//
// # Restores
//
// Clients carry on between a backup and its restore. The model then goes back, but remembers the deliveries and offsets that they have seen.
//
// TestClientsAndBridgesCarryOnAfterARestore has no model. Its clients keep their own offsets and MQTT sessions, and a second broker runs
// the other ends of shovels and federation links. The first broker is restored from a one-off or a continuous backup, sometimes twice, and
// sometimes a rehearsal runs beside it. Each receiver must get all that was confirmed before the backup or after the restore, and the
// conservation check covers both brokers. A number or a position that a new feature shows to the outside needs a party in outside_test.go.
//
// # Adding an operation
//
// Every feature that clients or operators can see needs one.
//
//  1. State its rule in package model. Follow the documentation, not the broker's code.
//  2. Write the operation in the file of its subject. It chooses, changes the model, calls r.plan, does the same to the broker and compares
//     the answers. Base every choice on the model and r.rand, never on an answer. Enter publishes, consumptions and removals in r.ledger.
//  3. Add it to the table in operations_test.go. If the API shows its state, add that to a view in observe_test.go.
//
// If the guarantees allow several results, call unspecifiedIf in the model, which skips the step. Never use that to hide a fault.
// The model has no clock: a TTL is a millisecond or a day, and scheduled and retried messages wait until an operator releases them.
// It leaves timers, session expiry, lost records, plug-in exchanges and moves between brokers to other tests. The same goes for the
// compression of cold files, which waits for an hour. The operation "compact the log" writes the same kind of file. Likewise "regroup
// the log" stands for the regrouping of scattered backlogs.
//
// # Feature pairs
//
// TestFeaturePairs and TestFeaturePairsOnACluster have no model, and rely on the conservation check alone. They play timers, bridges, and
// slow and failing consumers around a restart or a cut connection. Each queue combines two or three features, and any 16 consecutive seeds
// cover all pairs. A new queue feature needs an entry in pairs_features_test.go. A failure lists the records of each lost message, and
// -model.app then plays only that queue.
package modeltest
