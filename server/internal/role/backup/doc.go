// Package backup combines the copies of a data folder's raft groups into one backup.
//
// Package store copies one group. [Groups] takes each copy from its caller, which may fetch it from another node as a tar stream. A failed
// backup is removed. [Send] streams the groups to a command instead. The package starts no goroutines.
package backup
