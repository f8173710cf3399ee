// Package chans signals, polls and waits for channels.
package chans
