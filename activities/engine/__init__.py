"""What all steps share: connections, registration, the audit trail, approvals and errors."""
