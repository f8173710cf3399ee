//go:build !linux || portable

package aio

import "errors"

// Read is unsupported.
type Read struct{}

// Start does nothing.
func (*Read) Start([]Part) {}

// Wait fails.
func (*Read) Wait() error { return errors.ErrUnsupported }
