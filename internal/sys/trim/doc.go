// Package trim returns memory to the operating system after a burst of allocation.
//
// A burst, such as a start with a large topology or a fleet of devices logging in, leaves about as much garbage as live
// data. Go's runtime keeps the garbage for up to two minutes and keeps the freed memory for the next burst. This package
// releases both once the burst is over. [SetLimit] also keeps the garbage of a burst below the broker's memory limit.
// [Loading] saves collections during a start.
//
// It affects the whole process, so only a command may start it. Its one goroutine sleeps until the next garbage
// collection, so it never wakes an idle process.
package trim
