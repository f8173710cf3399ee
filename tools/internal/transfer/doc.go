// Package transfer implements the commands that copy or move messages: export, import, replay, move and file.
//
// The first three read a source: a log, an archive, lines of text (source_lines.go) or a queue of a running broker.
// Export writes an archive. Import and replay use a
// delivery, which checks all messages before package republish sends the first. Move must also ack at its source, so it runs package
// forward, in one goroutine for each virtual host. The file commands share only the choice of the broker; file_format.go describes their messages.
// A stream copy (move_stream.go) speaks the stream protocol, and keeps its position on the target.
//
// A replay with --follow is a feed (replay_follow.go). It has no end, so it checks nothing in advance, and its source marks how far it has
// read (source_follow.go).
//
// One planner (planner.go) chooses the messages of imports, replays and their dry runs, and planner_order.go puts scheduled messages in
// the order of delivery. The API gets the same plan from [Plan].
package transfer
