//go:build !linux

package smalldisk

import "os"

func fallocate(*os.File, int64, int64) error { return ErrUnavailable }

func syncfs(int) error { return ErrUnavailable }
