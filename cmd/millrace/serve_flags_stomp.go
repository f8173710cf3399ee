package main

import "github.com/spf13/pflag"

// declareSTOMP declares the flags of STOMP.
func (f *serveFlags) declareSTOMP(flags *pflag.FlagSet) {
	s := &f.cfg.STOMP
	flags.StringVar(&s.Listen, "stomp", "", "`addresses` for STOMP, usually port 61613")
	flags.StringVar(&s.TLSListen, "stomp-tls", "", "`addresses` for STOMP over TLS, usually port 61614")
	flags.StringVar(&s.WebSocketListen, "stomp-ws", "", "`addresses` for STOMP over WebSocket, at any path, usually port 15674")
	flags.StringVar(&s.WebSocketTLSListen, "stomp-wss", "", "`addresses` for STOMP over WebSocket with TLS, usually port 15673")
	flags.StringSliceVar(&s.WebSocketOrigins, "stomp-ws-origins", nil, "web page `origins` allowed to use STOMP over WebSocket; empty allows all")
	flags.BoolVar(&s.ProxyProtocol, "stomp-proxy-protocol", false, "require a PROXY protocol header on all STOMP ports")
	flags.StringVar(&s.VHost, "stomp-vhost", "/", "virtual `host` of STOMP clients that name none")
	flags.StringVar(&s.Exchange, "stomp-exchange", "amq.topic", "topic `exchange` behind /topic destinations")
	flags.StringVar(&s.AnonymousUser, "stomp-anonymous-user", "guest", "`user` that STOMP clients without credentials log in as, or none")
	flags.StringVar(&s.AnonymousPassword, "stomp-anonymous-pass", "guest", "`password` of --stomp-anonymous-user")
	flags.BoolVar(&s.CertificateLogin, "stomp-cert-login", false, "log in STOMP clients without credentials by their certificates")
}
