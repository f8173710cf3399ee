package main

import (
	"time"

	"github.com/spf13/pflag"
)

// defaultMQTT is where clients of MQTT look for a broker.
const defaultMQTT = "127.0.0.1:1883"

// declareMQTT declares the flags of MQTT.
func (f *serveFlags) declareMQTT(flags *pflag.FlagSet) {
	m := &f.cfg.MQTT
	flags.StringVar(&f.mqtt, "mqtt", defaultMQTT, "`address` for MQTT clients, or several with commas between, or none")
	flags.StringVar(&m.TLSListen, "mqtt-tls", "", "`address` for MQTT over TLS, usually port 8883")
	flags.StringVar(&m.WebSocketListen, "mqtt-ws", "", "`address` for MQTT over WebSocket, at any path, usually port 15675")
	flags.BoolVar(&m.ProxyProtocol, "mqtt-proxy-protocol", false, "require a PROXY protocol header, which names the real client, on all MQTT ports")
	flags.StringVar(&m.VHost, "mqtt-vhost", "/", "virtual host of MQTT clients whose user name does not begin with one, as in shop:ann")
	flags.BoolVar(&m.NoAnonymous, "mqtt-no-anonymous", false, "refuse MQTT clients without a user name; otherwise they are guest")
	flags.BoolVar(&m.CertificateLogin, "mqtt-cert-login", false, "let MQTT clients without a user name log in with their certificate")
	flags.DurationVar(&m.MaxSessionExpiry, "mqtt-session-expiry", 24*time.Hour, "longest time that the session of an absent MQTT client is kept; negative means for ever")
	flags.StringVar(&m.WebSocketTLSListen, "mqtt-wss", "", "`address` for MQTT over WebSocket with TLS, usually port 15676")
	flags.StringSliceVar(&m.WebSocketOrigins, "mqtt-ws-origins", nil, "`origins` of pages that may connect by WebSocket, such as https://shop.example; without any, all may")
	flags.StringVar(&m.Exchange, "mqtt-exchange", "amq.topic", "topic exchange that has the topics of MQTT")
	flags.StringVar(&m.AnonymousUser, "mqtt-anonymous-user", "guest", "user of MQTT clients that give no name")
	flags.StringVar(&m.AnonymousPassword, "mqtt-anonymous-pass", "guest", "password of that user")
	flags.BoolVar(&m.PlainUserNames, "mqtt-plain-user-names", false, "take a colon in the user name of an MQTT client as a part of the name")
	flags.StringVar(&m.ClientIDFrom, "mqtt-cert-client-id", "", "`part` of its certificate that the identifier of an MQTT client must equal: distinguished_name, common_name or subject_alternative_name")
	flags.StringVar(&m.Unauthorized, "mqtt-unauthorized", "auto", "`answer` to what an MQTT client may not do: auto (a code where its version has one, else close), close, or drop")
	flags.IntVar(&m.Prefetch, "mqtt-prefetch", 100, "unacknowledged messages of QoS 1 and 2 that an MQTT client is sent")
	flags.IntVar(&m.ReceiveMaximum, "mqtt-receive-maximum", 1024, "unacknowledged messages of QoS 1 and 2 that an MQTT client may send")
	flags.IntVar(&m.TopicAliases, "mqtt-topic-aliases", 16, "topic aliases of an MQTT connection in each direction")
	flags.IntVar(&m.MaxRetained, "mqtt-max-retained", 0, "retained messages in a virtual host; 0 means no limit")
	flags.IntVar(&m.MaxSubscriptions, "mqtt-max-subscriptions", 100_000, "subscriptions of an MQTT session")
	flags.DurationVar(&m.MaxKeepAlive, "mqtt-max-keep-alive", 0, "longest keep alive of clients of MQTT 5.0; 0 means no limit")
	flags.DurationVar(&m.LoginTimeout, "mqtt-login-timeout", 10*time.Second, "time that an MQTT client has to send CONNECT")
	flags.DurationVar(&m.SysInterval, "mqtt-sys-interval", 10*time.Second, "time between updates of the $SYS topics; 0 disables them")
	flags.DurationVar(&m.WillGrace, "mqtt-will-grace", 30*time.Second, "time that an MQTT client has to return after a cluster changes its leader, before its will is published; 0 disables it")
	flags.StringVar(&m.ResponsePrefix, "mqtt-response-prefix", "", "`prefix` of the response topics that clients of MQTT 5.0 are told if they ask")
}
