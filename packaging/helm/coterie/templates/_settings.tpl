{{/* The server's flags. Unlike a misspelt variable, a misspelt flag is an error, and so stops an upgrade. */}}

{{/* A quantity of memory, in bytes. */}}
{{- define "coterie.bytes" -}}
{{- $text := kindIs "string" . | ternary (toString .) (toString (int64 .)) -}}
{{- $number := regexFind "^[0-9]+(\\.[0-9]+)?" $text -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := get $units (trimPrefix $number $text) -}}
{{- if not (and $number $unit) -}}
{{- fail (printf "maxmemory can't be derived from the memory %s. Use a unit such as Mi or Gi." $text) -}}
{{- end -}}
{{- mulf $number $unit | int64 -}}
{{- end -}}

{{/* Three quarters of the container's memory, or of 2Gi. With a smaller share, an upgrade of the chart would evict keys. */}}
{{- define "coterie.maxmemory" -}}
{{- $memory := ((.Values.resources).limits).memory | default ((.Values.resources).requests).memory -}}
{{- $memory = required "Set resources.limits.memory or config.maxmemory." $memory -}}
{{- $memory = eq (toString $memory) "auto" | ternary "2Gi" $memory -}}
{{- mulf (include "coterie.bytes" $memory) 0.75 | int64 -}}
{{- end -}}

{{/* The server's resources, with a memory limit of auto replaced by what the sizing guide asks for. */}}
{{- define "coterie.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- if eq (toString ($resources.limits).memory) "auto" -}}
{{- $maxmemory := (.Values.config).maxmemory | default (include "coterie.maxmemory" .) -}}
{{- $text := kindIs "string" $maxmemory | ternary (toString $maxmemory) (toString (int64 $maxmemory)) | lower -}}
{{- $number := regexFind "^[0-9]+" $text -}}
{{- $units := dict "" 1 "b" 1 "k" 1e3 "m" 1e6 "g" 1e9 "kb" 1024 "mb" 1048576 "gb" 1073741824 -}}
{{- $unit := get $units (trimPrefix $number $text) -}}
{{- if not (and $number $unit) -}}
{{- fail (printf "The memory limit can't be derived from maxmemory %s. Use a unit such as mb or gb." $text) -}}
{{- end -}}
{{- $mebibytes := divf (mulf $number $unit 1.5) 1048576 | ceil | int64 | add 100 | max 2048 -}}
{{- with ($resources.requests).memory -}}
{{- $mebibytes = divf (include "coterie.bytes" .) 1048576 | ceil | int64 | max $mebibytes -}}
{{- end -}}
{{- $_ := set $resources.limits "memory" (printf "%dMi" $mebibytes) -}}
{{- end -}}
{{- toJson $resources -}}
{{- end -}}

{{/* A value as the server takes it. The elements of a list become words. */}}
{{- define "coterie.settingText" -}}
{{- if kindIs "slice" . -}}
{{- range $index, $element := . }}{{ if $index }} {{ end }}{{ include "coterie.settingText" $element }}{{ end -}}
{{- else if kindIs "bool" . -}}
{{- ternary "yes" "no" . -}}
{{- else if kindIs "string" . -}}
{{- . -}}
{{- else -}}
{{- /* Helm reads numbers as floats, and would print a million as 1e+06. */ -}}
{{- toJson . -}}
{{- end -}}
{{- end -}}

{{/* Refuses a value that would not be what was written or meant. Takes a list: the root context, the name, and the value. */}}
{{- define "coterie.checkSetting" -}}
{{- $name := index . 1 -}}
{{- $value := last . -}}
{{- if not (kindIs "string" $value) -}}
{{- $number := kindIs "float64" $value | ternary $value 0 | float64 -}}
{{- /* YAML turns the password 007 into 7 and the mode 0660 into 432, and rounds numbers from 2^53 on. */ -}}
{{- $isText := has $name (list "masterauth" "masteruser" "primaryauth" "primaryuser" "zone" "leader-zone") -}}
{{- $isOctal := and (eq $name "unixsocketperm") (gt $number 0.0) (lt $number 512.0) -}}
{{- if or $isText $isOctal (ge $number 9007199254740992.0) (le $number -9007199254740992.0) -}}
{{- fail (printf "config.%s needs quotes or --set-string, because YAML may have changed its value." $name) -}}
{{- end -}}
{{- end -}}
{{- range (first .).Values.extraEnv -}}
{{- if contains (printf "$(%s)" .name) (include "coterie.settingText" $value) -}}
{{- fail (printf "config.%s would get $(%s) as text. To use that variable, set COTERIE_%s in extraEnv instead." $name .name ($name | upper | replace "-" "_")) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "coterie.flags" -}}
{{- $flags := dict "bind" "* -::*" "http-bind" "* -::*" "http-port" 9121 "dir" "/data" -}}
{{- $_ := set $flags "join" (printf "%s:6379" (include "coterie.domain" .)) -}}
{{- /* From files, these can be rotated while the nodes run. */ -}}
{{- $_ = set $flags "cluster-secret-file" "/run/auth/cluster-secret" -}}
{{- $_ = set $flags "cluster-second-secret-file" "/run/auth/cluster-second-secret" -}}
{{- $_ = set $flags "requirepass-file" "/run/auth/password" -}}
{{- $_ = set $flags "requirepass-second-file" "/run/auth/second-password" -}}
{{- if .Values.auth.users -}}
{{- $_ = required "auth.users needs auth.existingSecret." .Values.auth.existingSecret -}}
{{- $_ = set $flags "aclfile" "/run/auth/users.acl" -}}
{{- $_ = set $flags "reload-aclfile" true -}}
{{- end -}}
{{- if .Values.api.enabled -}}
{{- $_ = set $flags "api-port" 8080 -}}
{{- end -}}
{{- if .Values.tls.existingSecret -}}
{{- range $name, $value := dict "port" 0 "tls-port" 6379 "tls-cluster" true "tls-auth-clients" .Values.tls.requireClientCertificates
    "tls-cert-file" "/run/tls/tls.crt" "tls-key-file" "/run/tls/tls.key" "tls-ca-cert-file" "/run/tls/ca.crt" -}}
{{- $_ = set $flags $name $value -}}
{{- end -}}
{{- with .Values.tls.serverNames -}}
{{- $_ = set $flags "tls-cluster-server-names" . -}}
{{- end -}}
{{- if .Values.tls.optional -}}
{{- $_ = set $flags "tls-optional" true -}}
{{- end -}}
{{- end -}}

{{- $reserved := concat (keys $flags) (list "port" "tls-port" "tls-http" "tls-optional" "api-port" "requirepass" "aclfile" "cluster-secret"
    "cluster-size" "cluster-announce-ip" "cluster-announce-hostname") -}}
{{- if or .Values.serviceMonitor.enabled .Values.auth.users -}}
{{- $reserved = concat $reserved (list "user" "role") -}}
{{- end -}}
{{- range $name, $value := .Values.config -}}
{{- if has $name $reserved -}}
{{- fail (printf "config.%s can't be set, because the chart manages it or a setting that conflicts with it." $name) -}}
{{- else if not (kindIs "invalid" $value) -}}
{{- include "coterie.checkSetting" (list $ $name $value) -}}
{{- $_ = set $flags $name $value -}}
{{- end -}}
{{- end -}}
{{- if not (hasKey $flags "maxmemory") -}}
{{- $_ = set $flags "maxmemory" (include "coterie.maxmemory" .) -}}
{{- end -}}

{{- /* Helm reads the word off as false. This is the only setting that has "off" instead of "no". */ -}}
{{- if eq (toString (get $flags "tls-auth-clients-user")) "false" -}}
{{- $_ = set $flags "tls-auth-clients-user" "off" -}}
{{- end -}}

{{- range $name, $value := $flags }}
{{- /* These take one flag for each element, as they take one line in redis.conf. */ -}}
{{- $isRepeated := and (kindIs "slice" $value) (has $name (list "user" "role" "rename-command")) -}}
{{- range ternary $value (list $value) $isRepeated }}
- {{ printf "--%s=%s" $name (include "coterie.settingText" .) | include "coterie.argument" }}
{{- end -}}
{{- end -}}
{{- end -}}
