//go:build !linux

package slowdisk

import "errors"

func pageOut(int, string) error { return errors.ErrUnsupported }
