// Package rewind prepares a data folder that has gone back in time for a world that has not. A restore, 'cluster recover' and a repair all
// leave a log without records whose effects clients and other brokers may have seen. Those commands only mark the folder (see package
// groupdir). The next start calls [CatchUp], which is the one place that deals with the consequences:
//
//	if err := rewind.CatchUp(cfg); err != nil {
//		return err
//	}
//	b, err := broker.Open(cfg)
//
// CatchUp appends ordinary records, which older versions understand or safely ignore. So the result survives an index rebuild, reaches every
// replica and is in the next backup. The package has no goroutines.
//
// # What the outside may have seen
//
// The events of the lost time are unknown, so each rule prefers a repeat to a loss. A feature that shows clients a number, a flag or a
// position needs a row here and in docs/reference/backup.md.
//
//	redelivered, DUP, AMQP 1.0's count   set for queued and returning messages, and their copies: broker.DoubtDeliveries, state/rewind.go
//	stream offsets                       continue above all that can have been used: broker.SkipOffsets, and state/rewind.go for new streams
//	MQTT identifiers of the client       forgotten, or a new message would pass for a duplicate: mqtt.Rewind
//	MQTT identifiers of the broker       released before they are used, because the client may still hold any: mqtt.Rewind
//	MQTT session expiry, will delay      count from the start, because the client may have returned: mqtt.Rewind
//	bridges and their cleanups           paused after a restore, because the original may still run: bridge.Pause
//	x-record, x-replay-from              continue above all that can have been used: state.Positions
//	record numbers in commands           used again, because the log has no gaps. The start logs from which one on, and a progress
//	                                     file with such numbers is refused: republish.Progress.CheckHistory
//
// These need no change:
//
//	delivery counts, retry steps         go back with their message, which gets more attempts and never fewer
//	stored offsets of streams            go back, which repeats messages
//	deduplication keys, producers        go back with the queue, so exactly the lost messages can be sent again
//	publishing ids of streams            likewise
//	a bridge's sequence numbers          a link draws a new producer name for each run, and an origin covers a record's time and content
//	a shovel's place in a stream         lies among the skipped offsets if it was lost, so the shovel goes on with the first new message
//	prepared transactions                are open again, and their managers and check-backs decide them again
//	retained messages, subscriptions     are those of the older time; nothing newer is known
//	delivery tags, confirms, credit      end with their connection
//	ids of queues, hosts and users       are shown only to operators. Groups that went back by different amounts: access.State.LostIn
package rewind
