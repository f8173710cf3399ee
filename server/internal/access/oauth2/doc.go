// Package oauth2 answers one question: whom does this token prove? A token is a JWT that an identity provider has signed. A client
// sends it as its password; its name is nothing, for the token says who he is.
//
// A token must be signed by one of the provider's keys, for this broker, and end some time. Only asymmetric algorithms are known, and
// a key that names its own is good for no other. Its scopes say what it permits; no server is asked:
//
//	{prefix}{configure|write|read}:{virtual host}/{name}[/{routing key}]
//	{prefix}tag:{tag}
//
// The three names are patterns in which * stands for any characters, and which are percent-encoded: a virtual host called / is %2F.
// A scope that reads otherwise permits nothing, for tokens carry other services' scopes too.
//
// Keys come from files and from addresses. They are read when a login needs them: once in five minutes, and when a token's key is not
// among them, so a provider may change its keys at any time. That happens every ten seconds at most, however many wrong tokens come.
// The keys that were known last stay good while their source cannot be read.
//
// The package has no goroutine. No error holds a token or a part of one.
//
//	tokens, err := oauth2.New(ctx, oauth2.Config{Resource: "broker", Keys: []string{"https://id.example.com/keys"}}, nil, logger)
//	login, err := tokens.Authenticate(access.Credentials{Password: token})
package oauth2
