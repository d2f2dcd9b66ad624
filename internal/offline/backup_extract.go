package offline

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/snapshot"
)

// jsonMax limits the size of a JSON entry in a backup. A real entry has a few hundred bytes.
const jsonMax = 1 << 20

// readJSON decodes the archive entry with header h into v.
func readJSON(r io.Reader, h *tar.Header, v any) error {
	if h.Size > jsonMax {
		return fmt.Errorf("entry %q is larger than the limit of %d MiB", h.Name, jsonMax>>20)
	}
	text, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return fmt.Errorf("entry %q: %w", h.Name, err)
	}
	return nil
}

// ExtractBackup reads a backup archive. It extracts the snapshots into dir, and returns each group's description, the
// path of each group's snapshot ("" if it has none), and the final entry.
func ExtractBackup(in io.Reader, dir string, groupsMax int) (backups []api.Backup, files []string, end BackupEnd, err error) {
	for r := tar.NewReader(in); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, end, fmt.Errorf("not a backup, or cut short: %w", err)
		}
		base, last := filepath.Base(h.Name), len(backups)-1
		switch _, _, isSnapshot := snapshot.ParseName(base); {
		case h.Name == EndEntry:
			if err = readJSON(r, h, &end); err == nil && (end.SchemaVersion < 1 || end.SchemaVersion > BackupVersionMax) {
				err = fmt.Errorf("the backup has format version %d, but this build reads versions 1 to %d: "+
					"use the build that created it", end.SchemaVersion, BackupVersionMax)
			}
		case base == DescriptionEntry:
			var b api.Backup
			if err = readJSON(r, h, &b); err == nil && last >= 0 && backups[last].Group == b.Group && files[last] != "" {
				// The group appears again, so its previous snapshot is from a failed transfer.
				err = os.Remove(files[last])
				backups, files = backups[:last], files[:last]
			}
			if backups, files = append(backups, b), append(files, ""); len(backups) > groupsMax {
				err = fmt.Errorf("the backup has more than the limit of %d groups", groupsMax)
			}
		case isSnapshot && last >= 0 && files[last] == "":
			files[last] = filepath.Join(dir, base)
			err = copyTo(r, files[last])
		default:
			err = fmt.Errorf("not a backup: unexpected entry %q", h.Name)
		}
		if err != nil {
			return nil, nil, end, err
		}
	}
	if end.SchemaVersion == 0 {
		return nil, nil, end, errors.New("not a backup, or cut short: the last entry is missing")
	}
	return backups, files, end, nil
}

func copyTo(r io.Reader, file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, r); errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the backup is cut short: %w", err)
	}
	return errors.Join(err, f.Close())
}
