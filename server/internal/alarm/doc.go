// Package alarm reports when the broker is low on memory or disk space (FLOW-02).
//
// A [Watch] checks both about once a second, in the goroutine that calls [Watch.Run]. Any goroutine can read the result
// with one atomic load, or wait on a channel that is closed when the result changes. The Watch blocks no clients itself:
// the front end decides what an alarm means for a connection.
//
// Memory means memory that the Go runtime holds and has not returned to the system. Mapped log files do not count. They
// are page cache, which the kernel reclaims, and counting them would keep a broker with a large backlog in alarm. Garbage
// does count, so the Watch forces a collection before it raises an alarm and periodically while the alarm lasts.
//
// Disk space means the space available to the broker on the data folder's file system. An append that fails on a full
// disk raises the same alarm: see [Watch.Full]. The broker's own appends then wait ([Patient]) or are retried
// ([Watch.Postpone]).
//
//	w := alarm.New(alarm.Config{Memory: alarm.Limit{Share: 0.6}, DiskFree: 50_000_000, Folder: data})
//	go w.Run(stop, nil)
//	for set, changed := w.Look(); set != 0; set, changed = w.Look() {
//		<-changed
//	}
package alarm
