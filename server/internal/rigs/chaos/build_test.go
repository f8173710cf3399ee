//go:build linux

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// The overlay finds its places by their text. If they are renamed, clock jumps would silently reach nothing.
func TestTheOverlayStillFitsTheSource(t *testing.T) {
	const root = "../../../.."
	files, err := changedSources(root, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, pkg := range []string{"broker", "cluster"} {
		shifted := false
		for name, text := range files {
			shifted = shifted || filepath.Dir(name) == filepath.Join(root, "server/internal", pkg) && strings.Contains(text, "Wall = shiftedNow")
		}
		if !shifted {
			t.Errorf("package %s does not get the shifted clock as its Wall", pkg)
		}
	}
}
