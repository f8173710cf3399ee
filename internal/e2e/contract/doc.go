// Package contract checks that all ways to do one thing keep the same promise. It has only tests.
//
// A table has a row for each way, a column for each case, and one function that states the promise. Each cell plays a way and a case in its
// own virtual host of the built program: on a node, and in a sharded host of a cluster. A cell passes, or the table says why it does not apply.
//
//	make test PKG=./internal/e2e/contract RUN=TestBringBack/node/seek/retry_loop ARGS=-v
//
// The table "bring back" is in the back_*_test.go files. Its ways are undo, seek, backfill, rescue, move, retry, replay and import, and its
// cases are the histories that messages can have. Each message must come back once and in order, and the dry run, the report and the queue
// must agree. back_coverage_test.go fails if the product has a command or a POST route with neither a row nor a reason. It cannot find a new
// flag or argument: add a row if that changes which messages come back. One more column, on a node, has the records in a regrouped file.
//
// The table "in and out" is in the inout_*_test.go files. A message goes in by one protocol and out by another, past an obstacle such as a
// limit, an alarm or a kill. It must arrive intact, or its sender must be told. Each obstacle has a node of its own.
//
// The table "carry" is in the carry_*_test.go files. Its ways are shovels, federation, MQTT bridges, move, stream copies and files, and its
// cases are the obstacles between two brokers. Messages must arrive in order, with no gap and few repeats, or be set aside for a retry. The
// peer is a second Millrace. SIZE=nightly uses RabbitMQ 4 and Mosquitto instead.
//
// The table "keep" is in the keep_*_test.go files. Its rows are the promises to keep something after it has left its queue, and its columns
// are the threats to them on a small disk. Each threat has brokers of its own, and needs root to mount their disks.
//
// The table "remove" is in the remove*_test.go files. Its rows are the routes and commands that remove, move or send messages, or take a setting
// or a right away. Its columns are: the plan equals the effect; the effect has grown since; another virtual host has the same names; no permission;
// a change of the leaders between plan and apply; one audit entry, whose undo outlasts compaction and kill -9. A new command or route fails until it has a row or a reason.
//
// The table "find" is in the find*_test.go files. Its rows are the commands and routes that select messages by their content, and its columns are
// bodies as senders write them. Each filter must choose by the text, and count the bodies that it could not read. A new filter needs a row.
//
// The table "erase" is in the erase*_test.go files. Its rows are the places where a message can be, and its columns the ways to select it.
// A random marker must be in the files before, and afterwards in none, raw or decompressed, and in no reader's output. Each cell has bystanders,
// which resemble the secret in text, id, body or virtual host, and must stay. erase_targets_test.go has a row for each state of a backup's target.
//
// The table "defaults" is in the defaults*_test.go files. Its rows are the four rules that hold with no flag set, and its cases are situations
// in which a default could lose, hide or expose something.
//
// cold_test.go adds the cold part of a stream to "bring back" as a column. It needs a node with a continuous backup.
//
// Add a new fault as a case, so that every way meets it. Take the expected result from what a user wants, not from the reference.
// site_test.go has the brokers and the cells, which know nothing of any table.
package contract
