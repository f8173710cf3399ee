package render

import "io"

// Clone returns a Renderer with the same configuration, for another stream and other names. Another goroutine may use it.
func (r *Renderer) Clone(out io.Writer, names Names) *Renderer {
	cfg := r.cfg
	cfg.Names = names
	return New(out, cfg)
}
