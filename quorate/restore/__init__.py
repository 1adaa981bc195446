"""The runbooks that mend a cluster: `restore`, `replace-member`, `lay`, `freeze`, `thaw` and `tidy`."""
