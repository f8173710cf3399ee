// Package locktime measures how long a lock is held and waited for. The share of time for which a lock is held bounds how many CPUs the
// broker can use.
package locktime
