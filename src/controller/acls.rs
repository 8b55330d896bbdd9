//! CreateAcls and DeleteAcls. Creating an existing ACL is a no-op, and all filters of a request match against the ACLs
//! as they were before it.

use std::collections::{BTreeSet, HashSet};

use klamm_metadata::{Acls, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use klamm_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use klamm_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse,
};
use klamm_protocol::messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::acl::{CLUSTER_NAME, PatternType, Permission, WireFilter};
use klamm_security::authorization::{Acl, AclFilter, Operation, ResourceType, check_range};
use klamm_types::Uuid;

use super::decision::{Context, Decision, DecisionResponse, check_text};

/// The most ACLs that one request may create or delete, because its records form one batch.
const ENTRIES_PER_REQUEST_MAX: usize = 10_000;

/// The first `metadata.version` that allows CIDR host patterns.
const LEVEL_RANGES: i16 = 32;

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Checks that the client is authorized, an authorizer is configured, and the request is not too large.
fn check_request(context: &Context<'_>, entries: usize) -> Result<(), ApiError> {
    context.authorization.cluster(Operation::Alter)?;
    if context.config.authorizer.is_none() {
        return Err(ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured."));
    }
    check_count(entries)
}

fn check_count(entries: usize) -> Result<(), ApiError> {
    if entries <= ENTRIES_PER_REQUEST_MAX {
        return Ok(());
    }
    Err(invalid(format!(
        "The request affects {entries} ACLs; the limit is {ENTRIES_PER_REQUEST_MAX} per request."
    )))
}

pub(super) fn create(context: &mut Context<'_>, request: &CreateAclsRequest) -> Decision<CreateAclsResponse> {
    let mut records = Vec::new();
    let rejected = check_request(context, request.creations.len()).err();
    let mut made = HashSet::new();
    let results = request.creations.iter().map(|creation| {
        let outcome = match &rejected {
            Some(rejection) => Err(rejection.clone()),
            None => check_new(context, creation),
        };
        let acl = match outcome {
            Ok(acl) => acl,
            Err(rejection) => return rejected_creation(&rejection),
        };
        if !context.image().acls().index().contains(&acl) && made.insert(acl) {
            records.push(new_record(context, creation).into());
        }
        AclCreationResult::default()
    });
    let results = results.collect();
    // Applied together, so that the ACL index is not rebuilt for each entry.
    let rejected = context.apply(&records).err();
    let mut response = CreateAclsResponse { results, ..CreateAclsResponse::default() };
    if let Some(rejection) = rejected {
        response.reject(&rejection);
        records.clear();
    }
    Decision { records, response }
}

/// Validates an ACL as Kafka's controller does.
fn check_new<'a>(context: &Context<'_>, creation: &'a AclCreation) -> Result<Acl<'a>, ApiError> {
    let unknown = |what: &str, id: i8| invalid(format!("Invalid {what} {id}"));
    let resource_type = ResourceType::from_id(creation.resource_type)
        .ok_or_else(|| unknown("resourceType", creation.resource_type))?;
    let pattern_type = PatternType::from_id(creation.resource_pattern_type)
        .ok_or_else(|| unknown("patternType", creation.resource_pattern_type))?;
    let operation =
        Operation::from_id(creation.operation).ok_or_else(|| unknown("operation", creation.operation))?;
    let permission = Permission::from_id(creation.permission_type)
        .ok_or_else(|| unknown("permissionType", creation.permission_type))?;
    let resource_name = creation.resource_name.as_str();
    let principal = creation.principal.as_str();
    let host = creation.host.as_str();
    if resource_name.is_empty() {
        return Err(invalid("Resource name should not be empty"));
    }
    if resource_type == ResourceType::Cluster && resource_name != CLUSTER_NAME {
        return Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")));
    }
    if !principal.contains(':') {
        return Err(invalid(format!(
            "{principal:?} is not a principal; expected TYPE:NAME, such as User:anna"
        )));
    }
    if host.is_empty() {
        return Err(invalid("Host pattern cannot be null or empty"));
    }
    check_range(host).map_err(|error| invalid(error.to_string()))?;
    if host.contains('/') && context.image().feature(METADATA_VERSION) < LEVEL_RANGES {
        let message = "CIDR host patterns in ACLs require metadata.version 4.4 or higher.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    for (what, text) in
        [("The resource name", resource_name), ("The principal", principal), ("The host", host)]
    {
        check_text(what, text)?;
    }
    Ok(Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission })
}

fn new_record(context: &mut Context<'_>, creation: &AclCreation) -> AccessControlEntryRecord {
    let mut id = (context.generate_id)();
    while context.image().acls().records().contains_key(&id) {
        id = (context.generate_id)();
    }
    AccessControlEntryRecord {
        id,
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.clone(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.clone(),
        host: creation.host.clone(),
        operation: creation.operation,
        permission_type: creation.permission_type,
        ..AccessControlEntryRecord::default()
    }
}

fn rejected_creation(rejection: &ApiError) -> AclCreationResult {
    let (error_code, error_message) = rejection.fields();
    AclCreationResult { error_code, error_message, ..AclCreationResult::default() }
}

pub(super) fn delete(context: &mut Context<'_>, request: &DeleteAclsRequest) -> Decision<DeleteAclsResponse> {
    let mut found: BTreeSet<Uuid> = BTreeSet::new();
    let outcome = check_request(context, request.filters.len()).and_then(|()| {
        let acls = context.image().acls();
        let results = request.filters.iter().map(|filter| match find(acls, filter) {
            Ok(matching) => {
                found.extend(matching.iter().map(|(id, _)| *id));
                let matching_acls = matching.iter().map(|(_, acl)| described(acl)).collect();
                DeleteAclsFilterResult { matching_acls, ..DeleteAclsFilterResult::default() }
            }
            Err(rejection) => rejected_filter(&rejection),
        });
        let results: Vec<DeleteAclsFilterResult> = results.collect();
        check_count(found.len()).map(|()| results)
    });
    let record = |id: &Uuid| RemoveAccessControlEntryRecord { id: *id, ..Default::default() }.into();
    let records: Vec<MetadataRecord> = found.iter().map(record).collect();
    let outcome = outcome.and_then(|results| context.apply(&records).map(|()| results));
    let (records, filter_results) = match outcome {
        Ok(results) => (records, results),
        Err(rejection) => (Vec::new(), vec![rejected_filter(&rejection); request.filters.len()]),
    };
    Decision { records, response: DeleteAclsResponse { filter_results, ..DeleteAclsResponse::default() } }
}

fn find<'a>(acls: &'a Acls, requested: &DeleteAclsFilter) -> Result<Vec<(Uuid, Acl<'a>)>, ApiError> {
    let filter = AclFilter::from_wire(WireFilter {
        resource_type: requested.resource_type_filter,
        resource_name: requested.resource_name_filter.as_deref(),
        pattern: requested.pattern_type_filter,
        principal: requested.principal_filter.as_deref(),
        host: requested.host_filter.as_deref(),
        operation: requested.operation,
        permission: requested.permission_type,
    });
    let filter = filter.map_err(|error| invalid(error.to_string()))?;
    Ok(acls.iter().filter(|(_, acl)| filter.matches(acl)).collect())
}

fn described(acl: &Acl<'_>) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type.id(),
        resource_name: Str::from(acl.resource_name),
        pattern_type: acl.pattern_type.id(),
        principal: Str::from(acl.principal),
        host: Str::from(acl.host),
        operation: acl.operation.id(),
        permission_type: acl.permission.id(),
        ..DeleteAclsMatchingAcl::default()
    }
}

fn rejected_filter(rejection: &ApiError) -> DeleteAclsFilterResult {
    let (error_code, error_message) = rejection.fields();
    DeleteAclsFilterResult { error_code, error_message, ..DeleteAclsFilterResult::default() }
}

impl DecisionResponse for CreateAclsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        for result in self.results.iter_mut().filter(|result| result.error_code == 0) {
            *result = rejected_creation(rejection);
        }
    }

    fn codes(&self) -> Vec<i16> {
        self.results.iter().map(|item| item.error_code).collect()
    }
}

impl DecisionResponse for DeleteAclsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        for result in self.filter_results.iter_mut().filter(|result| result.error_code == 0) {
            *result = rejected_filter(rejection);
        }
    }

    fn codes(&self) -> Vec<i16> {
        self.filter_results.iter().map(|item| item.error_code).collect()
    }
}
