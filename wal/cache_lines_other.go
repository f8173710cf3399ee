//go:build !amd64

package wal

func requestLines([]byte) {}
