package main

import "github.com/spf13/pflag"

// declareStream declares the flags of the stream protocol.
func (f *serveFlags) declareStream(flags *pflag.FlagSet) {
	s := &f.cfg.Stream
	flags.StringVar(&s.Listen, "stream", "", "`addresses` for RabbitMQ's stream protocol, usually port 5552")
	flags.StringVar(&s.TLSListen, "stream-tls", "", "`addresses` for the stream protocol over TLS, usually port 5551")
	flags.StringVar(&s.Advertise, "stream-advertise", "", "`address` to which stream clients reconnect: HOST, HOST:PORT or :PORT")
	flags.StringVar(&s.AdvertiseTLS, "stream-tls-advertise", "", "`address` to which stream clients with TLS reconnect")
	flags.Var(sizeVar(&s.MaxFrameSize, 1<<20), "stream-max-frame-size", "frame size offered to stream clients, 8KiB to 512MiB")
}
