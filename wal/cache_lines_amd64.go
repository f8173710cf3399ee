package wal

// requestLines starts to load p into the processor's cache. It skips pages that are not mapped, so it never faults.
//
//go:noescape
func requestLines(p []byte)
