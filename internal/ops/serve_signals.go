package ops

import (
	"context"
	"log/slog"
	"os"

	"github.com/paxbench/paxbench/engine"
)

// reloadOn reloads the node's certificate on every signal, and logs the result. tls is the value of --tls.
func reloadOn(ctx context.Context, signals <-chan os.Signal, node *engine.Node, tls string, logger *slog.Logger) {
	for {
		select {
		case <-signals:
		case <-ctx.Done():
			return
		}
		if tls == "" {
			logger.Info("SIGHUP: there is nothing to reload without --tls")
		} else if err := node.ReloadCertificate(); err != nil {
			logger.Warn("SIGHUP: cannot use the certificate", "tls", tls, "err", err)
		} else {
			logger.Info("SIGHUP: reloaded the certificate", "tls", tls)
		}
	}
}
