package identity

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
)

// HTTP2 is the ALPN protocol of gRPC.
const HTTP2 = "h2"

// Info describes the peer of a gRPC connection.
type Info struct {
	credentials.CommonAuthInfo
	Peer Identity // zero if the peer sent no certificate
	TLS  tls.ConnectionState
}

func infoOf(state tls.ConnectionState) Info {
	return Info{
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, TLS: state,
	}
}

// AuthType implements credentials.AuthInfo.
func (Info) AuthType() string { return "witness" }

// Dialer returns gRPC client credentials. A nil Keeper, as with --insecure, gives neither encryption nor
// authentication.
func (k *Keeper) Dialer(accept Accept) credentials.TransportCredentials {
	if k == nil {
		return insecure.NewCredentials()
	}
	return transport{keeper: k, accept: accept}
}

// PeerOf returns the caller's identity, which is zero if it sent no certificate. It returns false without TLS.
func PeerOf(ctx context.Context) (Identity, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Identity{}, false
	}
	info, ok := p.AuthInfo.(Info)
	return info.Peer, ok
}

type transport struct {
	keeper *Keeper
	accept Accept
}

func (t transport) ClientHandshake(
	ctx context.Context, _ string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	protocols := []string{HTTP2}
	c := tls.Client(raw, t.keeper.tlsConfig(clientUse, t.accept, protocols))
	done, info, err := t.keeper.runHandshake(c, clientUse, protocols, func() error { return c.HandshakeContext(ctx) })
	if err != nil {
		return nil, nil, err
	}
	return done, info, nil
}

// ServerHandshake is unsupported: servers use package admission.
func (transport) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.ErrUnsupported
}

func (transport) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (t transport) Clone() credentials.TransportCredentials { return t }

// OverrideServerName does nothing, because host names are not verified.
func (transport) OverrideServerName(string) error { return nil }
