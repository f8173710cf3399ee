// Package trim answers when the process gives memory back to the machine.
//
// A rush, such as a start with a large topology or the logins of a fleet, leaves about as much garbage as it leaves in use. Go's runtime
// keeps that memory for the next rush, and the garbage itself for up to two minutes. This package returns both once the rush is over.
//
// It concerns the whole process, so only a command may start it. It has one goroutine, which sleeps until the runtime has collected
// garbage: an idle process is not woken for it.
package trim
