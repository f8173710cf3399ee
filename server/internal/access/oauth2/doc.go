// Package oauth2 authenticates clients by a JWT that an identity provider has signed. The client sends the token as its password. The user
// name comes from the token, and the name that the client sends is ignored.
//
// A token must be signed with one of the provider's keys, be meant for this broker, and have an expiry. Only asymmetric algorithms are
// accepted, and a key that names an algorithm works only with that one. Permissions come from scopes in RabbitMQ's format:
//
//	{prefix}{configure|write|read}:{virtual host}/{name}[/{routing key}]
//	{prefix}tag:{tag}
//
// The three names are percent-encoded patterns in which * matches anything; the virtual host / is %2F. Other scopes are ignored, because
// tokens also carry scopes for other services.
//
// Scopes are collected from the claim scope, Keycloak's authorization.permissions and the configured claims. Then aliases are expanded, and
// rich authorization requests are added. With several resource servers, the token's audience selects the settings and the keys.
//
// Keys come from files and URLs, which discovery can find.
// A login rereads them if they are five minutes old or the token's key is unknown, so the provider may
// rotate keys at any time. Each source is read at most every ten seconds, however many bad tokens arrive. While a source is unreadable, its
// last keys stay valid.
//
// The package has no goroutines. Errors never contain a token's signature.
//
//	tokens, err := oauth2.New(ctx, oauth2.Config{Resource: "broker", Keys: []string{"https://id.example.com/keys"}}, nil, logger)
//	login, err := tokens.Authenticate(access.Credentials{Password: token})
package oauth2
