package objstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

const backendKey = "storage.backend.class"

// aivenBackends maps the simple names of the storage classes of Aiven's plug-in to schemes.
var aivenBackends = map[string]Scheme{"S3Storage": S3, "AzureBlobStorage": Azure, "FileSystemStorage": File}

// aivenKeys holds the storage.* settings of each backend, without that prefix.
var aivenKeys = map[Scheme]map[string]setter{
	File: {"root": setRoot, "overwrite.enabled": ignore},
	S3: {
		"s3.bucket.name":                 setBucket,
		"s3.endpoint.url":                setEndpoint,
		"s3.region":                      setRegion,
		"s3.storage.class":               setStorageClass,
		"s3.path.style.access.enabled":   setPathStyle,
		"s3.multipart.upload.part.size":  setPartSize,
		"aws.access.key.id":              setText(func(l *Location) *string { return &l.AccessKeyID }),
		"aws.secret.access.key":          setText(func(l *Location) *string { return &l.SecretAccessKey }),
		"aws.session.token":              setText(func(l *Location) *string { return &l.SessionToken }),
		"aws.credentials.file":           setText(func(l *Location) *string { return &l.CredentialsFile }),
		"aws.credentials.provider.class": setCredentialSource,
		"aws.certificate.check.enabled":  setCertificateCheck,
		// Uploads always have checksums, and moldau.store.timeout.ms replaces the timeouts.
		"aws.checksum.check.enabled":   ignore,
		"s3.legacy.md5.plugin.enabled": ignore,
		"s3.api.call.timeout":          ignore,
		"s3.api.call.attempt.timeout":  ignore,
	},
	Azure: {
		"azure.container.name":    setBucket,
		"azure.account.name":      func(l *Location, value string) error { return setOnce(&l.Account, value) },
		"azure.endpoint.url":      setEndpoint,
		"azure.upload.block.size": setPartSize,
		"azure.account.key":       setText(func(l *Location) *string { return &l.AccountKey }),
		"azure.sas.token":         setText(func(l *Location) *string { return &l.SASToken }),
		"azure.connection.string": setText(func(l *Location) *string { return &l.ConnectionString }),
	},
}

// FromAiven returns the location that the settings of Aiven's plug-in describe. The keys of config do not have the
// prefix "rsm.config.".
func FromAiven(config map[string]string) (Location, error) {
	scheme, err := aivenScheme(config[backendKey])
	if err != nil {
		return Location{}, err
	}
	l := Location{Scheme: scheme}
	if err := l.ApplyAiven(config); err != nil {
		return Location{}, err
	}
	return l, nil
}

func aivenScheme(class string) (Scheme, error) {
	name := simpleName(class)
	if name == "GcsStorage" {
		return "", fmt.Errorf("rsm.config.%s: %w", backendKey, errGoogleCloud)
	}
	scheme, ok := aivenBackends[name]
	if !ok {
		return "", fmt.Errorf("rsm.config.%s is %q; set it to Aiven's class S3Storage, AzureBlobStorage or "+
			"FileSystemStorage, or set moldau.store.url", backendKey, class)
	}
	return scheme, nil
}

// simpleName returns the name of a Java class without its package.
func simpleName(class string) string {
	return strings.TrimSpace(class[strings.LastIndex(class, ".")+1:])
}

// ApplyAiven refines l with key.prefix and the storage.* settings of Aiven's plug-in, which take precedence over URL
// parameters. It fails if a storage.* key is unknown or names a different bucket or prefix. Other keys concern the
// format of the objects, and are left to the caller.
func (l *Location) ApplyAiven(config map[string]string) error {
	for _, key := range sorts.SortedKeys(config) {
		if value := strings.TrimSpace(config[key]); value != "" {
			if err := l.applyAivenKey(key, value); err != nil {
				return fmt.Errorf("invalid rsm.config.%s: %w", key, err)
			}
		}
	}
	if err := l.check(); err != nil {
		return fmt.Errorf("invalid rsm.config.storage.* settings: %w", err)
	}
	return nil
}

func (l *Location) applyAivenKey(key, value string) error {
	name, isStorage := strings.CutPrefix(key, "storage.")
	switch {
	case key == "key.prefix":
		return setOnce(&l.Prefix, value)
	case key == "key.prefix.mask" && !strings.EqualFold(value, "false"):
		return errors.New("the prefix cannot be hidden in logs and errors; remove this setting to accept that")
	case key == backendKey:
		if scheme, err := aivenScheme(value); err != nil || scheme != l.Scheme {
			return fmt.Errorf("%s does not match the store %v; remove this setting", value, *l)
		}
	case isStorage:
		set := aivenKeys[l.Scheme][name]
		if set == nil {
			return fmt.Errorf("this setting is not supported for %s stores; remove it (a proxy is set with the "+
				"environment variable HTTPS_PROXY)", l.Scheme)
		}
		return set(l, value)
	}
	return nil
}

func ignore(*Location, string) error { return nil }

// setOnce sets a field that identifies the store, unless the URL has given it another value.
func setOnce(field *string, value string) error {
	if *field != "" && *field != value {
		return fmt.Errorf("it is %q, but the store URL has %q; remove one of them", value, *field)
	}
	*field = value
	return nil
}

func setBucket(l *Location, value string) error { return setOnce(&l.Bucket, value) }

func setRoot(l *Location, value string) error {
	if l.Dir != "" {
		l.Dir = filepath.Clean(l.Dir)
	}
	return setOnce(&l.Dir, filepath.Clean(value))
}

func setCertificateCheck(l *Location, value string) error {
	check, err := parseBool(value)
	l.SkipTLSVerify = err == nil && !check
	return err
}

func setCredentialSource(l *Location, class string) error {
	source, ok := map[string]CredentialSource{
		"DefaultCredentialsProvider":              "",
		"EnvironmentVariableCredentialsProvider":  FromEnvironment,
		"WebIdentityTokenFileCredentialsProvider": FromWebIdentity,
		"ProfileCredentialsProvider":              FromProfile,
		"ContainerCredentialsProvider":            FromContainer,
		"InstanceProfileCredentialsProvider":      FromInstance,
	}[simpleName(class)]
	if !ok {
		return fmt.Errorf("the Java class %s cannot be loaded; remove this setting to use the default sources", class)
	}
	l.CredentialSource = source
	return nil
}
