// Package chans signals and polls channels without blocking.
package chans
